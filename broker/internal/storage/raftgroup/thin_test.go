package raftgroup

import (
	"io"
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/log"
)

// Regression: the broker failed at a "malformed batch" after each start, and named no damage.
func TestAThinEntryWithoutItsCheckpointIsDamage(t *testing.T) {
	dir := t.TempDir()
	l, err := log.Open(dir, log.Options{SegmentBytes: 1 << 20})
	testsupport.Must(t, err)
	written := make(chan error, 1)
	entries := []entry.Entry{{Term: 1, Index: 1, Payload: make([]byte, 1000)}}
	l.Append(log.Append{Group: 1, Entries: entries, HardState: &entry.HardState{Term: 1, Commit: 1}, Done: func(err error) { written <- err }})
	testsupport.Must(t, <-written)
	testsupport.Must(t, l.Checkpoint(1, entry.Position{Term: 1, Index: 1}, func(io.Writer) error { return nil }))
	testsupport.Must(t, l.Shrink(1, []uint64{1}, false, func(_ int, payload []byte) ([]byte, error) {
		return entry.Thin(payload, nil, []entry.Ref{{Index: 1, Offset: 100, Size: 10}})
	}))
	_, err = Storage{Log: l}.Read(1, 1, 2, math.MaxUint64)
	testsupport.ExpectError(t, "with the checkpoint", err, log.ErrNotFound)
	testsupport.Must(t, l.Close())

	testsupport.Must(t, os.RemoveAll(filepath.Join(dir, "checkpoints")))
	l, err = log.Open(dir, log.Options{})
	testsupport.Must(t, err)
	defer l.Close()
	_, err = Storage{Log: l}.Read(1, 1, 2, math.MaxUint64)
	testsupport.ExpectError(t, "without the checkpoint", err, log.ErrDamaged)
}
