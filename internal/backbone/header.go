package backbone

import (
	"encoding/binary"
	"errors"
	"slices"
)

// kind is a frame's first byte. doc.go has the layouts.
type kind uint8

const (
	kindHello kind = 1 + iota
	kindLeave
	kindLeft
	kindDatagram
	kindData
	kindOpen
	kindProbe
	kindAck
	kindGap
	kindDetour
	kindBeat
	kindAlert
	kindPadding
	kindKnock
	kindSwitch
)

func (k kind) holdsHello() bool { return k == kindHello || k == kindBeat }

// The flags of a hello.
const (
	flagDirect = 1 << iota
	flagQuiet
)

const (
	headSize   = 1 + 1 + 8
	targetSize = 1 + 4 + 8
	dataFixed  = headSize + 4 + 4 + 1
	detourSize = headSize + 1 + 1
)

// errFrame is returned for bytes that are not a frame.
var errFrame = errors.New("backbone: malformed frame")

// head is the beginning of every frame.
type head struct {
	kind   kind
	sender uint8
	epoch  uint64
}

// target is one recipient of a data frame, with the generation of the lane to that recipient and
// the frame's number in that generation.
type target struct {
	recipient  uint8
	generation uint32
	number     uint64
}

// control holds the fields of a control frame, which has a head but no payload. The comment on each
// field lists the kinds of frame that use it. doc.go has the details.
type control struct {
	incarnation, heard uint64 // hello
	direct             bool   // hello: the sender receives the recipient's frames without a detour; not sent before format level 1
	quiet              bool   // hello: the sender offers to be quiet; not sent before format level 5
	pair               uint64 // hello, knock: a hash of both brokers' names (see pairOf); not in hellos between the cluster's founders
	deaf               bool   // knock: the sender gets the recipient's knocks, but not its hellos
	yours              uint64 // left, open, probe, ack, gap: the recipient's epoch
	generation         uint32 // open, probe, ack, gap
	number             uint64 // probe: number of the last frame written
	received           uint64 // ack: bytes that have arrived in this generation
	// Used by ack: the cost that was consumed in this generation, minus the unconsumed cost of earlier
	// generations. The cost of a message is its size in bytes plus messageCost.
	consumed int64
}

// data holds the fields of a data frame that lie between the common head and the payload.
type data struct {
	total, offset uint32
	targets       []byte // the encoded recipients, targetSize bytes each
}

func appendHead(dst []byte, h head) []byte {
	dst = append(dst, byte(h.kind), h.sender)
	return binary.LittleEndian.AppendUint64(dst, h.epoch)
}

// parseHead decodes a frame's head and returns the remaining bytes.
func parseHead(b []byte) (h head, rest []byte, err error) {
	if len(b) < headSize {
		return head{}, nil, errFrame
	}
	h = head{kind: kind(b[0]), sender: b[1], epoch: binary.LittleEndian.Uint64(b[2:])}
	if h.kind < kindHello || h.kind > kindSwitch || h.sender >= maxBrokers || h.epoch == 0 {
		return head{}, nil, errFrame
	}
	return h, b[headSize:], nil
}

// appendControl encodes a frame of any kind that has no payload.
func appendControl(dst []byte, h head, c control) []byte {
	const usualSize = 48 // No hello or ack is larger.
	le := binary.LittleEndian
	dst = appendHead(slices.Grow(dst, usualSize), h)
	switch h.kind {
	case kindHello:
		dst = le.AppendUint64(le.AppendUint64(dst, c.incarnation), c.heard)
		switch flags := c.helloFlags(); {
		case c.pair != 0:
			dst = le.AppendUint64(append(dst, flags), c.pair)
		case flags != 0:
			dst = append(dst, flags)
		}
		return dst
	case kindLeave, kindAlert, kindSwitch:
		return dst
	case kindKnock:
		dst = le.AppendUint64(dst, c.pair)
		if c.deaf {
			return append(dst, 1)
		}
		return append(dst, 0)
	}
	dst = le.AppendUint64(dst, c.yours)
	if h.kind == kindLeft {
		return dst
	}
	dst = le.AppendUint32(dst, c.generation)
	switch h.kind {
	case kindProbe:
		dst = le.AppendUint64(dst, c.number)
	case kindAck:
		dst = le.AppendUint64(le.AppendUint64(dst, c.received), uint64(c.consumed))
	}
	return dst
}

func (c control) helloFlags() (flags byte) {
	if c.direct {
		flags |= flagDirect
	}
	if c.quiet {
		flags |= flagQuiet
	}
	return flags
}

// appendBeat combines a hello frame and a datagram's payload into one beat frame.
func appendBeat(hello, datagram []byte) []byte {
	b := make([]byte, 0, len(hello)+1+len(datagram))
	b = append(append(b, hello[:headSize]...), byte(len(hello)-headSize))
	b[0] = byte(kindBeat)
	return append(append(b, hello[headSize:]...), datagram...)
}

// parseBeat splits the body of a beat frame into the hello's body and the datagram.
func parseBeat(b []byte) (hello, datagram []byte, err error) {
	if len(b) == 0 || len(b)-1 < int(b[0]) {
		return nil, nil, errFrame
	}
	return b[1 : 1+b[0]], b[1+b[0]:], nil
}

// controlSizes is the size of a control frame without its head, by kind.
var controlSizes = [...]int{
	kindHello: 16, kindLeave: 0, kindLeft: 8, kindDatagram: -1, kindData: -1,
	kindOpen: 12, kindProbe: 20, kindAck: 28, kindGap: 12, kindDetour: -1, kindBeat: -1, kindAlert: 0,
	kindPadding: -1, kindKnock: 9, kindSwitch: 0,
}

// parseControl decodes the bytes after the head of a control frame.
func parseControl(k kind, b []byte) (control, error) {
	le := binary.LittleEndian
	var c control
	size := controlSizes[k]
	if k == kindHello && len(b) > size {
		return parseLongHello(b)
	}
	if len(b) != size {
		return control{}, errFrame
	}
	switch k {
	case kindHello:
		c.incarnation, c.heard = le.Uint64(b), le.Uint64(b[8:])
		return c, nil
	case kindLeave, kindAlert, kindSwitch:
		return c, nil
	case kindKnock:
		if b[8] > 1 {
			return control{}, errFrame
		}
		return control{pair: le.Uint64(b), deaf: b[8] == 1}, nil
	}
	c.yours = le.Uint64(b)
	if k == kindLeft {
		return c, nil
	}
	c.generation = le.Uint32(b[8:])
	switch k {
	case kindProbe:
		c.number = le.Uint64(b[12:])
	case kindAck:
		c.received, c.consumed = le.Uint64(b[12:]), int64(le.Uint64(b[20:]))
	}
	return c, nil
}

// parseLongHello decodes a hello that has optional fields.
func parseLongHello(b []byte) (control, error) {
	const size, long = 16 + 1, 16 + 1 + 8
	if (len(b) != size && len(b) != long) || b[size-1] > flagDirect|flagQuiet {
		return control{}, errFrame
	}
	le := binary.LittleEndian
	flags := b[size-1]
	c := control{incarnation: le.Uint64(b), heard: le.Uint64(b[8:]), direct: flags&flagDirect != 0, quiet: flags&flagQuiet != 0}
	if len(b) == long {
		c.pair = le.Uint64(b[size:])
	}
	if c.pair == 0 && (len(b) == long || flags == 0) {
		return control{}, errFrame // Only the shortest encoding is valid.
	}
	return c, nil
}

// dataHeaderSize is the size of the header of a data frame for n recipients.
func dataHeaderSize(n int) int { return dataFixed + n*targetSize }

// appendData encodes a data frame's header.
func appendData(dst []byte, h head, total, offset uint32, targets []target) []byte {
	le := binary.LittleEndian
	dst = appendHead(dst, h)
	dst = le.AppendUint32(le.AppendUint32(dst, total), offset)
	dst = append(dst, byte(len(targets)))
	for _, t := range targets {
		dst = append(dst, t.recipient)
		dst = le.AppendUint64(le.AppendUint32(dst, t.generation), t.number)
	}
	return dst
}

// parseData decodes the bytes after the head of a data frame. The payload shares b's
// memory.
func parseData(b []byte) (d data, payload []byte, err error) {
	le := binary.LittleEndian
	const fixed = dataFixed - headSize
	if len(b) < fixed {
		return data{}, nil, errFrame
	}
	d.total, d.offset = le.Uint32(b), le.Uint32(b[4:])
	n := int(b[8]) * targetSize
	if n == 0 || len(b) < fixed+n {
		return data{}, nil, errFrame
	}
	d.targets, payload = b[fixed:fixed+n], b[fixed+n:]
	if uint64(d.offset)+uint64(len(payload)) > uint64(d.total) || (len(payload) == 0 && d.total != 0) {
		return data{}, nil, errFrame
	}
	return d, payload, nil
}

// isPart reports whether a frame of the given size is a data frame that holds only part of a message.
// REQUIRES: b is the frame's first dataFixed bytes, or the whole frame if it is shorter.
func isPart(b []byte, size int) bool {
	return len(b) == dataFixed && kind(b[0]) == kindData &&
		size-dataHeaderSize(int(b[dataFixed-1])) < int(binary.LittleEndian.Uint32(b[headSize:]))
}

// target finds the entry of one recipient.
func (d data) target(recipient uint8) (target, bool) {
	for b := d.targets; len(b) > 0; b = b[targetSize:] {
		if b[0] == recipient {
			return target{
				recipient:  recipient,
				generation: binary.LittleEndian.Uint32(b[1:]),
				number:     binary.LittleEndian.Uint64(b[5:]),
			}, true
		}
	}
	return target{}, false
}
