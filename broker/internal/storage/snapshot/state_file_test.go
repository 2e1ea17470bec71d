package snapshot

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// The state file is never synced. If the write of a page fails, a later read of that page may return
// the disk's old content.
func TestCorruptedStateFileIsRefused(t *testing.T) {
	s, err := newStateFile(files.OS, t.TempDir())
	testsupport.Must(t, err)
	defer s.remove()
	came := bytes.Repeat([]byte("state"), 4000)
	for _, part := range [][]byte{came[:7000], came[7000:]} {
		testsupport.Must(t, s.write(part))
	}
	read := func() ([]byte, error) {
		content, err := s.content()
		testsupport.Must(t, err)
		return io.ReadAll(content)
	}
	for range 2 { // The receiver reads the file twice: for the state machine and for the log.
		if b, err := read(); err != nil || !bytes.Equal(b, came) {
			t.Fatalf("read %d bytes, want the %d written bytes unchanged (error %v)", len(b), len(came), err)
		}
	}
	_, err = s.file.WriteAt(make([]byte, 4096), 8192)
	testsupport.Must(t, err)
	if _, err := read(); !errors.Is(err, errCorrupted) {
		t.Fatalf("reading after a lost page returned %v, want errCorrupted", err)
	}
}
