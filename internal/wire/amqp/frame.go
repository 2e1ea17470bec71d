package amqp

import "encoding/binary"

const (
	// frameOverhead is a frame's size without the payload: seven octets before the payload, one after.
	frameOverhead  = frameHeadSize + 1
	frameHeadSize  = 7
	contentHeadLen = 12 // class, weight and body size
)

// ProtocolHeader opens a connection. A server that receives a different header replies with
// ProtocolHeader and closes the socket.
const ProtocolHeader = "AMQP\x00\x00\x09\x01"

// Frame is a frame as Reader.Next returns it. Payload aliases the reader's
// buffer.
type Frame struct {
	Type    uint8
	Channel uint16
	Payload []byte
}

// MaxBody returns the length of the longest payload that fits in a frame of frameMax octets. If
// frameMax is 0, only the 32-bit size field limits the payload.
func MaxBody(frameMax uint32) int {
	if frameMax == 0 {
		return 1<<32 - 1
	}
	return max(int(frameMax)-frameOverhead, 1)
}

// AppendFrame appends a frame with the payload.
func AppendFrame(dst []byte, kind uint8, channel uint16, payload []byte) []byte {
	dst = appendFrameHead(dst, kind, channel, len(payload))
	dst = append(dst, payload...)
	return append(dst, FrameEnd)
}

// AppendMethod appends a frame with the method. The methods on the hot path have their own Append
// functions, which need no struct.
func AppendMethod(dst []byte, channel uint16, m Method) []byte {
	dst, start := beginMethod(dst, channel, m.ID())
	return endFrame(m.Append(dst), start)
}

// AppendHeartbeat appends a heartbeat.
func AppendHeartbeat(dst []byte) []byte {
	return append(dst, FrameHeartbeat, 0, 0, 0, 0, 0, 0, FrameEnd)
}

// AppendHeader appends a content header for the AMQP class "basic". The argument properties must hold
// the property flags and values, as ParseHeader returns them. A header can't be split, so frameMax
// doesn't apply.
func AppendHeader(dst []byte, channel uint16, bodySize uint64, properties []byte) []byte {
	dst = appendFrameHead(dst, FrameHeader, channel, contentHeadLen+len(properties))
	dst = binary.BigEndian.AppendUint16(dst, ClassBasic)
	dst = append(dst, 0, 0)
	dst = binary.BigEndian.AppendUint64(dst, bodySize)
	dst = append(dst, properties...)
	return append(dst, FrameEnd)
}

// AppendBody appends the body in frames of at most frameMax octets. An empty body gives no frame. A
// body may be appended piece by piece.
func AppendBody(dst []byte, channel uint16, frameMax uint32, body []byte) []byte {
	for limit := MaxBody(frameMax); len(body) > 0; {
		n := min(len(body), limit)
		dst = AppendFrame(dst, FrameBody, channel, body[:n])
		body = body[n:]
	}
	return dst
}

// AppendContent appends a content header and the body's frames.
func AppendContent(dst []byte, channel uint16, frameMax uint32, properties, body []byte) []byte {
	dst = AppendHeader(dst, channel, uint64(len(body)), properties)
	return AppendBody(dst, channel, frameMax, body)
}

func appendFrameHead(dst []byte, kind uint8, channel uint16, size int) []byte {
	return append(dst, kind, byte(channel>>8), byte(channel),
		byte(size>>24), byte(size>>16), byte(size>>8), byte(size))
}

// beginMethod appends a method frame up to the arguments. endFrame then fills in the size and
// appends the end marker.
func beginMethod(dst []byte, channel uint16, id MethodID) (out []byte, start int) {
	start = len(dst)
	dst = appendFrameHead(dst, FrameMethod, channel, 0)
	return binary.BigEndian.AppendUint32(dst, uint32(id)), start
}

func endFrame(dst []byte, start int) []byte {
	binary.BigEndian.PutUint32(dst[start+3:], uint32(len(dst)-start-frameHeadSize))
	return append(dst, FrameEnd)
}
