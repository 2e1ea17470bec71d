package amqp10

import (
	"encoding/binary"
	"fmt"
)

// The protocol headers of sections 2.2 and 5.3.1.
const (
	ProtocolHeader = "AMQP\x00\x01\x00\x00"
	SASLHeader     = "AMQP\x03\x01\x00\x00"
)

// The types of frames.
const (
	FrameAMQP = 0
	FrameSASL = 1
)

// FrameHeaderSize is the size of a frame without a body, which is a heartbeat.
const FrameHeaderSize = 8

// The descriptors of the performatives (section 2.7), and of the types in their fields.
const (
	Open = 0x10 + iota
	Begin
	Attach
	Flow
	Transfer
	Disposition
	Detach
	End
	Close

	Error    = 0x1d
	Received = 0x23
	Accepted = 0x24
	Rejected = 0x25
	Released = 0x26
	Modified = 0x27
	Source   = 0x28
	Target   = 0x29

	DeleteOnClose = 0x2b
	Coordinator   = 0x30

	SASLMechanisms = 0x40
	SASLInit       = 0x41
	SASLOutcome    = 0x44
)

// descriptorNames has the symbolic descriptors that a client may send, without "amqp:" and ":list".
var descriptorNames = [...]string{
	Open: "open", Begin: "begin", Attach: "attach", Flow: "flow", Transfer: "transfer", Disposition: "disposition", Detach: "detach",
	End: "end", Close: "close", Error: "error", Received: "received", Accepted: "accepted", Rejected: "rejected", Released: "released",
	Modified: "modified", Source: "source", Target: "target", Coordinator: "coordinator", SASLInit: "sasl-init",
}

// Fields holds the fields of a described list, by their positions in the specification. An absent field is null.
type Fields [14]Value

// Composite returns the descriptor of a described list, and fills in its fields. It returns 0 for any other value.
func (v Value) Composite(into *Fields) (descriptor uint64) {
	if v.Kind != Described {
		*into = Fields{}
		return 0
	}
	descriptor, _ = cutComposite(v.Bytes, into)
	return descriptor
}

// cutComposite splits a descriptor and its list off b. It checks and reads the fields in one pass, because
// every message needs two frames. The descriptor is 0 if the list is malformed.
func cutComposite(b []byte, into *Fields) (descriptor uint64, rest []byte) {
	*into = Fields{}
	descriptor, rest = cutDescriptor(b)
	list, rest, _ := cut(rest)
	if list.Kind != List {
		return 0, nil
	}
	b = list.Bytes
	for i := range list.count {
		field, after, ok := cut(b)
		if !ok || (field.Kind >= List && !field.valid(2)) {
			return 0, nil
		}
		b = after
		if i < uint32(len(into)) {
			into[i] = field
		}
	}
	if len(b) > 0 {
		return 0, nil
	}
	return descriptor, rest
}

// cutDescriptor splits a composite's descriptor off b. It returns 0 for one that is malformed or has an unknown name.
func cutDescriptor(b []byte) (descriptor uint64, rest []byte) {
	if len(b) >= 2 && b[0] == codeSmallUlong {
		return uint64(b[1]), b[2:]
	}
	name, rest, _ := Cut(b)
	if name.Kind == Ulong {
		return name.Uint(), rest
	}
	for code, known := range descriptorNames {
		if known != "" && string(name.Bytes) == "amqp:"+known+":list" {
			return uint64(code), rest
		}
	}
	return 0, nil
}

// IsTrue reports whether v is the boolean true.
func (v Value) IsTrue() bool { return v.Kind == Bool && v.Uint() != 0 }

// Or returns an unsigned integer of up to 32 bits, or the given number for any other value.
func (v Value) Or(otherwise uint32) uint32 {
	if v.Kind < Ubyte || v.Kind > Uint {
		return otherwise
	}
	return uint32(v.Uint())
}

// Has reports whether v is the symbol, or an array that has it.
func (v Value) Has(symbol string) bool {
	for r := v.Elements(); r.More(); {
		if string(r.Next().Bytes) == symbol {
			return true
		}
	}
	return v.Kind == Symbol && string(v.Bytes) == symbol
}

// Lookup returns the value of a map under a key that is a text, or null.
func (v Value) Lookup(key string) Value {
	for r := v.Elements(); v.Kind == Map && r.More(); {
		if name, value := r.Next(), r.Next(); string(name.Bytes) == key {
			return value
		}
	}
	return Value{}
}

// Frame is a frame with its performative.
type Frame struct {
	Type       byte
	Channel    uint16
	Descriptor uint64 // 0 for a heartbeat
	Fields     Fields
	Payload    []byte // what follows the performative
}

// Cut reads the frame at the start of b, which may have so many bytes. It returns the frame's size, or 0 if b
// ends within the frame. The frame aliases b.
func (f *Frame) Cut(b []byte, maxSize uint32) (size int, err error) {
	if len(b) < FrameHeaderSize {
		return 0, nil
	}
	announced, start := binary.BigEndian.Uint32(b), 4*uint32(b[4])
	switch {
	case announced > maxSize:
		return 0, fmt.Errorf("frame size (%d bytes) > maximum frame size (%d bytes)", announced, maxSize)
	case start < FrameHeaderSize || start > announced:
		return 0, fmt.Errorf("a frame of %d bytes has its body at byte %d", announced, start)
	case uint32(len(b)) < announced:
		return 0, nil
	}
	f.Type, f.Channel, f.Descriptor, f.Payload = b[5], binary.BigEndian.Uint16(b[6:]), 0, nil
	if start < announced {
		if f.Descriptor, f.Payload = cutComposite(b[start+1:announced], &f.Fields); f.Descriptor == 0 || b[start] != codeDescribed {
			return 0, fmt.Errorf("a frame on channel %d doesn't begin with a well-formed performative", f.Channel)
		}
	}
	return int(announced), nil
}

// AppendFrameHeader begins a frame. The caller appends the body, and calls EndFrame.
func AppendFrameHeader(dst []byte, kind byte, channel uint16) []byte {
	return append(dst, 0, 0, 0, FrameHeaderSize, 2, kind, byte(channel>>8), byte(channel))
}

// EndFrame ends the frame that begins at the given position.
func EndFrame(dst []byte, start int) []byte {
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start))
	return dst
}
