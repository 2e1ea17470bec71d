package baddisk

import (
	"bytes"
	"io"
	"syscall"
	"testing"
)

// badSector fails each read that touches its second sector.
type badSector []byte

func (f badSector) ReadAt(b []byte, offset int64) (int, error) {
	if offset < 2*sectorBytes && offset+int64(len(b)) > sectorBytes {
		return 0, syscall.EIO
	}
	return bytes.NewReader(f).ReadAt(b, offset)
}

func TestAnUnreadableSectorReadsAsZeros(t *testing.T) {
	want := bytes.Repeat([]byte{7}, 2000)
	r := Reader{File: badSector(bytes.Clone(want))}
	clear(want[sectorBytes : 2*sectorBytes])
	got := make([]byte, 3000)
	if n, err := r.ReadAt(got, 100); err != io.EOF || !bytes.Equal(got[:n], want[100:]) || r.Unreadable != 1 {
		t.Errorf("read %d bytes with %d bad sectors (error: %v), want all but one sector", n, r.Unreadable, err)
	}
}
