package peermsg

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// errMalformed is returned for a message that can't be decoded.
var errMalformed = errors.New("broker: malformed message between brokers")

// protocolVersion must equal that of package groupmsg, whose messages share the lane.
const protocolVersion = 5

// frame holds the fields of the encoding that these messages use. Their meaning depends on the kind.
// The package comment draws the bytes.
type frame struct {
	kind                  byte
	call, seq, n, m, code uint64
	text                  string
	data                  []byte
	numbers               []uint64
}

// The places of a frame's fields in the header. The other places hold 0.
const (
	atCall = 2
	atSeq  = 4
	atN    = 16
	atM    = 17
	atCode = 18

	headerFields = 19
)

// trailingLists is the number of empty lists that end a frame. Only a groupmsg.Message fills them.
const trailingLists = 4

func (f *frame) append(dst []byte) []byte {
	dst = append(dst, protocolVersion, f.kind)
	header := [headerFields]uint64{atCall: f.call, atSeq: f.seq, atN: f.n, atM: f.m, atCode: f.code}
	for _, n := range header {
		dst = binary.AppendUvarint(dst, n)
	}
	dst = varint.AppendBytes(dst, f.text)
	dst = varint.AppendBytes(dst, f.data)
	dst = append(dst, 0) // an empty list
	dst = binary.AppendUvarint(dst, uint64(len(f.numbers)))
	for _, n := range f.numbers {
		dst = binary.AppendUvarint(dst, n)
	}
	return append(dst, make([]byte, trailingLists)...)
}

func parseFrame(b []byte) (frame, error) {
	if !Is(b) {
		return frame{}, fmt.Errorf("%w: unknown version or kind", errMalformed)
	}
	r := varint.NewReader(b[2:])
	var header [headerFields]uint64
	for i := range header {
		header[i] = r.Uvarint()
	}
	f := frame{kind: b[1], call: header[atCall], seq: header[atSeq], n: header[atN], m: header[atM], code: header[atCode]}
	f.text, f.data = r.Text(), r.Bytes()
	readEmptyList(&r)
	count := r.Count(1) // Each number takes at least 1 byte.
	f.numbers = slices.Grow(f.numbers, count)
	for range count {
		f.numbers = append(f.numbers, r.Uvarint())
	}
	for range trailingLists {
		readEmptyList(&r)
	}
	if r.Failed() || r.Len() > 0 {
		return frame{}, fmt.Errorf("%w: kind %d, size %d bytes", errMalformed, f.kind, len(b))
	}
	return f, nil
}

func readEmptyList(r *varint.Reader) {
	if r.Uvarint() != 0 {
		r.Fail("unexpected list")
	}
}

// firstNumber returns the first of the frame's numbers, or 0 if the frame has no numbers.
func (f *frame) firstNumber() uint64 {
	if len(f.numbers) == 0 {
		return 0
	}
	return f.numbers[0]
}
