package amqp10

import (
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// FuzzSessions sends frames in any order, and damages some. The broker must answer with well-formed frames, and end in order.
func FuzzSessions(f *testing.F) {
	random := rand.NewChaCha8([32]byte{})
	for range 60 {
		seed := make([]byte, 150)
		random.Read(seed)
		f.Add(seed)
	}
	b, _ := bt.StartBroker(f)
	bt.Request(f, b, bt.Guest, "PUT", "queues/%2f/s", `{"durable":true,"arguments":{"x-queue-type":"stream","x-max-length-bytes":100000}}`, 201)
	f.Fuzz(func(t *testing.T, choices []byte) {
		s := dialRaw(t, b).begin(0, 3)
		s.sender("q", 2)
		s.receiver("q", unsettled)
		s.sender("/management", settled)
		s.receiver("/management", settled)
		s.receiver("/queues/s", unsettled)
		var input []byte
		for choices = choices[:min(len(choices), 300)]; len(choices) >= 3; choices = choices[3:] {
			frame := s.chosenFrame(choices[0], choices[1], choices[2])
			if choices[0] >= 250 {
				frame[wire.FrameHeaderSize+int(choices[1])%(len(frame)-wire.FrameHeaderSize)] = choices[2]
			}
			input = append(input, frame...)
		}
		go s.socket.Write(append(input, s.frame(wire.Close).EndFrame()...)) // The broker may close the socket first.
		s.socket.SetReadDeadline(time.Now().Add(bt.Timeout))
		output := bt.ValueOf[[]byte](t)(io.ReadAll(s.socket))
		var frame wire.Frame
		for size := 1; len(output) > 0 && size > 0 && frame.Descriptor != wire.Close; output = output[size:] {
			size = bt.ValueOf[int](t)(frame.Cut(output, rawFrameSize))
		}
		if frame.Descriptor != wire.Close || len(output) > 0 {
			t.Errorf("the output ends with the performative %#x and %d more bytes, want a close", frame.Descriptor, len(output))
		}
		bt.Request(t, b, bt.Guest, "DELETE", "queues/%2f/q", "", 204, 404)
	})
}

// chosenFrame returns a frame that is well-formed, and usually fits the links of FuzzSessions.
func (s *rawSession) chosenFrame(kind, a, b byte) []byte {
	pick := func(n byte, list ...string) string { return list[int(n)%len(list)] }
	handle := uint32(a % 5)
	switch kind % 16 {
	case 0, 1, 2, 3:
		return s.transferFrame(0, int(a%64)/7&int(b), data(strings.Repeat("x", int(b)*int(b))))
	case 4, 5:
		request := wire.NewComposite(nil, wire.SectionProperties).Null(2).
			Text(pick(a, "/queues/q", "/queues/q/messages", "/exchanges/x", "/bindings", "/bindings/src=x;dstq=q;key=;args=", "/auth/tokens")).Text(pick(b, "GET", "PUT", "POST", "DELETE"))
		return s.transferFrame(2, presettled, wire.EndMap(append(wire.AppendDescriptor(request.End(), wire.SectionValue), 0, 0, 0), len(request.End())+3, 0))
	case 6, 7, 8, 9, 10:
		return s.frame(wire.Flow).Uint(uint32(a)).Uint(uint32(b % 8)).Uint(s.next).Uint(1).Uint(handle).Uint(uint32(a / 64)).Uint(uint32(b / 16)).Null(1).Bool(a&8 != 0).Bool(a&16 != 0).EndFrame()
	case 11, 12, 13:
		outcome := wire.NewComposite(nil, wire.Received+uint64(handle)).Bool(b&1 != 0).Bool(b&2 != 0).End()
		return s.frame(wire.Disposition).Bool(true).Uint(uint32(a / 64)).Uint(uint32(3 + b/16)).Bool(b&4 != 0).Encoded(outcome).EndFrame()
	case 14:
		s.handles++
		return s.attachFrame(s.handles-1, a&1 != 0, a%3, pick(b, "", "q", "/queues/s", "/topic/t", "/exchanges/x", "/queue", "/management", "/wrong"))
	default:
		return append(s.frame(wire.Detach).Uint(handle).EndFrame(), s.attachFrame(handle, handle%2 == 1 || handle == 4, b%3, pick(byte(handle), "q", "q", "/management", "/management", "/queues/s"))...)
	}
}
