package entry

import (
	"errors"
	"testing"
)

var thinRefs = []Ref{{Offset: 4, Size: 3}, {Offset: 8, Size: 3}, {Offset: 12, Size: 5}}

func thinned(t testing.TB, payload []byte, keep ...Ref) []byte {
	thin, err := Thin(payload, []byte("hd"), keep)
	if err != nil {
		t.Fatal(err)
	}
	return thin
}

func TestReferencesOutliveThinning(t *testing.T) {
	once := thinned(t, []byte("hd, one two three"), thinRefs[0], thinRefs[2])
	twice := thinned(t, once, thinRefs[1:]...)
	for _, c := range []struct {
		payload []byte
		ref     Ref
		want    string
		err     error
	}{
		{once, thinRefs[0], "one", nil},
		{once, thinRefs[1], "", ErrNotFound},
		{once, thinRefs[2], "three", nil},
		{once, Ref{Offset: 4, Size: 4}, "", ErrContent},
		{once[:len(once)-1], thinRefs[2], "", ErrContent},
		{twice, thinRefs[0], "", ErrNotFound},
		{twice, thinRefs[2], "three", nil},
		{twice, Ref{Size: 3}, "hd\x00", nil},
	} {
		if got, err := c.ref.In(c.payload); string(got) != c.want || !errors.Is(err, c.err) {
			t.Errorf("%+v in %q is %q (error: %v), want %q (error: %v)", c.ref, c.payload, got, err, c.want, c.err)
		}
	}
}

func TestTheThinFormatStays(t *testing.T) {
	const want = "\xffTHN\x02hd\x01\x00\x00\x00\x08\x00\x00\x00\x03\x00\x00\x00two"
	if got := thinned(t, []byte("hd, one two three"), thinRefs[1]); string(got) != want {
		t.Errorf("the payload is %q, want %q", got, want)
	}
}

func FuzzThinPayload(f *testing.F) {
	f.Add(thinned(f, []byte("hd, one two three"), thinRefs...), uint32(8), uint16(3))
	f.Fuzz(func(t *testing.T, payload []byte, offset uint32, size uint16) {
		if got, err := (Ref{Offset: offset, Size: uint32(size)}).In(payload); err == nil && len(got) != int(size) {
			t.Errorf("got %d bytes, want %d", len(got), size)
		}
	})
}
