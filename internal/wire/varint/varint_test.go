package varint

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"testing"
)

var errBad = errors.New("bad")

func TestFieldsAreReadBackAndEveryTruncationFails(t *testing.T) {
	b := binary.LittleEndian.AppendUint64(binary.AppendUvarint([]byte{7, 127}, math.MaxUint64), 1<<60)
	b = AppendFlags(AppendBytes(b, "text"), false, true)
	for n := range len(b) + 1 {
		r := NewReader(b[:n])
		var first, second bool
		got := fmt.Sprintln(r.Byte(), r.AtMost(127), r.Uvarint(), r.Uint64(), r.Text())
		r.Flags(&first, &second)
		if err := r.Done(errBad); errors.Is(err, errBad) != (n < len(b)) {
			t.Errorf("reading %d of %d bytes returned %v, want an error only if bytes are missing", n, len(b), err)
		}
		if want := fmt.Sprintln(7, 127, uint64(math.MaxUint64), uint64(1<<60), "text"); n == len(b) && (got != want || first || !second) {
			t.Errorf("read %q and the flags %t, %t; want %q, false, true", got, first, second, want)
		}
	}
}

func TestTheFirstFailureIsKeptAndLaterReadsReturnZeros(t *testing.T) {
	huge := append(binary.AppendUvarint(nil, 1<<63), 1, 1)
	for want, c := range map[string]struct {
		input []byte
		read  func(*Reader)
	}{
		"0: invalid varint":      {bytes.Repeat([]byte{0xff}, 20), func(r *Reader) { r.Uvarint() }},
		"1: number out of range": {[]byte{4, 1}, func(r *Reader) { r.AtMost(3) }},
		"1: truncated list":      {[]byte{2, 1, 1, 1}, func(r *Reader) { r.Count(2) }},
		"10: truncated list":     {huge, func(r *Reader) { r.Count(2) }},
		"10: truncated":          {huge, func(r *Reader) { r.Bytes() }},
		"1: unknown flag":        {[]byte{2, 1}, func(r *Reader) { r.Flags(new(bool)) }},
		"0: bytes left over":     {[]byte{1}, func(r *Reader) { _ = r.Done(errBad) }},
	} {
		r := NewReader(c.input)
		c.read(&r)
		if r.Len() != 0 || r.Byte() != 0 || r.Uvarint() != 0 || r.Uint64() != 0 || r.Text() != "" {
			t.Errorf("%s: a later read returned data, want zeros", want)
		}
		if got := fmt.Sprint(r.Err(errBad)); got != "bad at byte "+want {
			t.Errorf("got the error %q, want it at byte %s", got, want)
		}
	}
}

func TestAppendingToAFieldLeavesTheInputUnchanged(t *testing.T) {
	r := NewReader([]byte{1, 'a', 'b'})
	if field := append(r.Bytes(), 'x'); string(field) != "ax" || r.Byte() != 'b' {
		t.Error("appending to a field overwrote the next byte")
	}
}
