package bodies

import (
	"errors"
	"runtime/debug"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
)

// countedLog is a fake log that counts reads. Each entry holds the lowest byte of its index.
type countedLog struct {
	replica.Bodies
	reads int
	err   error
}

func (l *countedLog) Read(index uint64, dst []byte) ([]byte, error) {
	l.reads++
	if l.err != nil {
		return nil, l.err
	}
	return append(dst[:0], byte(index)), nil
}

func TestReadersShareAnEntry(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	source, disk := New(Config{}), &countedLog{}
	group := &queuegroup.Group{Replica: &replica.Replica{Bodies: disk}}
	for range 100 {
		r := source.Reader(t.Context(), nil)
		for index := uint64(1); index <= 3; index++ {
			if got, err := r.readEntry(group, entry.Ref{Index: index, Size: 1}); err != nil || got[0] != byte(index) {
				t.Fatalf("read %v (error: %v), want entry %d", got, err, index)
			}
		}
		r.Release()
		if r.buffer != nil {
			t.Fatal("an idle reader keeps a buffer, want none")
		}
	}
	if disk.reads != 6 {
		t.Errorf("100 readers read 3 entries with %d reads of the log, want 6", disk.reads)
	}
	another := &queuegroup.Group{Replica: &replica.Replica{Bodies: &countedLog{err: log.ErrNotFound}}}
	if _, err := source.Reader(t.Context(), nil).readEntry(another, entry.Ref{Index: 1, Size: 1}); !errors.Is(err, log.ErrNotFound) {
		t.Errorf("reading from another copy of the group returned %v, want the error of that copy's log", err)
	}
}
