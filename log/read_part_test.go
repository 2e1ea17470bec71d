package log

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestReadPartReadsLittleAndFindsDamage(t *testing.T) {
	const size = 10*partBlock + 77
	dir, random := t.TempDir(), newRandom(t, 1)
	l := mustOpen(t, dir, Options{SegmentBytes: 1 << 20})
	fill(t, l, 1, 1, 1, 1, size)
	fill(t, l, 1, 1, 2, 1, 100)
	want := body(1, 1, 1, size)
	for i := range 200 {
		ref := entry.Ref{Index: 1, Offset: min(random.Uint32N(size+partBlock), size-100), Size: 100}
		part, buffer, err := l.ReadPart(1, ref, nil)
		if err != nil || !bytes.Equal(part, want[ref.Offset:][:100]) || (i > 0 && len(buffer) > 2*partBlock) {
			t.Fatalf("%+v: read %d bytes and got %x (error: %v), want the part from at most two blocks", ref, len(buffer), part, err)
		}
	}
	if part, _, err := l.ReadPart(1, entry.Ref{Index: 2, Offset: 90, Size: 10}, nil); err != nil || !bytes.Equal(part, body(1, 1, 2, 100)[90:]) {
		t.Errorf("got %x (error: %v), want the end of the small entry", part, err)
	}
	if _, _, err := l.ReadPart(1, entry.Ref{Index: 1, Offset: size, Size: 1}, nil); !errors.Is(err, entry.ErrContent) {
		t.Errorf("reading beyond the entry returned %v, want ErrContent", err)
	}

	at, _ := l.locate(1, 1)
	f, err := os.OpenFile(at.file.path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte{^want[5000]}, int64(at.offset)+headerSize+5000); err != nil {
		t.Fatal(err)
	}
	if _, _, err := l.ReadPart(1, entry.Ref{Index: 1, Offset: 4990, Size: 100}, nil); !errors.Is(err, ErrDamaged) {
		t.Errorf("reading a damaged part returned %v, want ErrDamaged", err)
	}
}
