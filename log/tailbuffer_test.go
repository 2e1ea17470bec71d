package log

import (
	"bytes"
	"os"
	"runtime"
	"testing"
	"unsafe"

	"github.com/tidwall/wal"
)

// The library has the fields that we expect. All segments share one buffer, a record larger than
// the buffer works too, and the disk holds exactly the written records.
func TestTailBuffer(t *testing.T) {
	dir := t.TempDir()
	a, err := osFiles{}.openWAL(dir, small)
	if err != nil {
		t.Fatal(err)
	}
	b, ok := a.(*buffered)
	if !ok {
		t.Fatal("the fields of tidwall/wal have changed: its tail segment grows by append again")
	}
	var want [][]byte
	write := func(sizes ...int) {
		t.Helper()
		var batch wal.Batch
		for _, size := range sizes {
			record := body(1, 1, uint64(len(want)+1), size)
			want = append(want, record)
			batch.Write(uint64(len(want)), record)
		}
		if err := b.WriteBatch(&batch); err != nil {
			t.Fatal(err)
		}
	}
	inBuffer := func() bool {
		ebuf := *(*[]byte)(unsafe.Add(b.tail, b.offset))
		return unsafe.SliceData(ebuf) == unsafe.SliceData(b.buffer)
	}
	write(100, 200)
	first := unsafe.SliceData(b.buffer)
	for range 40 {
		write(900, 3000, 70)
	}
	write(1 << 20)
	write(10)
	before := bytes.Count(b.buffer[:cap(b.buffer)], []byte{0})
	b.giveBack()
	if after := bytes.Count(b.buffer[:cap(b.buffer)], []byte{0}); runtime.GOOS == "linux" && (before == cap(b.buffer) || after < cap(b.buffer)-2*os.Getpagesize()) {
		t.Errorf("the released buffer of %d bytes has %d zeros (%d before), want nearly all zeros only afterwards", cap(b.buffer), after, before)
	}
	write(10, 2000)
	if !inBuffer() || unsafe.SliceData(b.buffer) != first {
		t.Error("a segment does not use the shared buffer")
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := wal.Open(dir, &wal.Options{AllowEmpty: true})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = again.Close() }()
	for k, record := range want {
		if got, err := again.Read(uint64(k + 1)); err != nil || !bytes.Equal(got, record) {
			t.Fatalf("record %d: %d bytes, want %d: %v", k+1, len(got), len(record), err)
		}
	}
}
