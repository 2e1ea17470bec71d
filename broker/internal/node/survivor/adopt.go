package survivor

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/log"
)

// copyBatchBytes is the size of the entries that Adopt writes with one fsync.
const copyBatchBytes = 4 << 20

// Adopt replaces this broker's replicas by those of another survivor, in each group in which that one is ahead. It
// changes nothing of the other, which must come from Open or Read. Begin must follow before the broker can start. An
// interrupted call may be repeated.
func (s *Survivor) Adopt(other *Survivor) error {
	if s.overlay != nil {
		return errReadOnly
	}
	groups, err := s.Lacks(other)
	if err := errors.Join(err, s.checkRole(), other.checkRole()); err != nil {
		return err
	}
	if err := datadir.BeginRecovery(s.directory()); err != nil {
		return err
	}
	for _, g := range groups {
		if err := s.copyReplica(other, entry.GroupID(g)); err != nil {
			return fmt.Errorf("group %d of %s: %w", g, other.Broker, err)
		}
	}
	return s.readGroups()
}

// copyReplica copies the log's end last. So an unfinished copy is still behind the other survivor.
func (s *Survivor) copyReplica(other *Survivor, g entry.GroupID) error {
	streams := streamfiles.Directory(s.data, g)
	if err := s.log.Forget(g); err != nil {
		return err
	}
	if err := streamfiles.RemoveGroup(streamsConfig(s.directory(), g)); err != nil {
		return err
	}
	if err := s.copyTree(other, streamfiles.Directory(other.data, g), streams); err != nil {
		return err
	}
	floor := other.log.Floor(g)
	if floor.Index > 0 {
		if err := s.copyCheckpoint(other, g); err != nil {
			return err
		}
	}
	_, last, _ := other.log.Bounds(g)
	if last.Index == floor.Index {
		return nil
	}
	batch := entryBatch{write: func(entries []log.Entry) error { return appendAndWait(s.log, log.Append{Group: g, Entries: entries}) }}
	if err := other.log.ReadRange(g, floor.Index+1, last.Index, batch.add); err != nil {
		return err
	}
	return batch.flush()
}

// copyCheckpoint copies a group's checkpoint, and the earlier entries that hold its messages.
func (s *Survivor) copyCheckpoint(other *Survivor, g entry.GroupID) error {
	at, checkpoint, err := other.log.OpenCheckpoint(g)
	if err != nil {
		return err
	}
	defer checkpoint.Close()
	batch := entryBatch{write: func(entries []log.Entry) error {
		written := make(chan error, 1)
		s.log.Refill(g, entries, func(err error) { written <- err })
		return <-written
	}}
	other.log.LiveEntries(g, 0, at.Index, func(index uint64) bool {
		var e log.Entry
		if e, err = other.log.ReadEntry(g, index, nil); err == nil {
			err = batch.add(e)
		}
		return err == nil
	})
	if err := errors.Join(err, batch.flush()); err != nil {
		return err
	}
	return s.log.Checkpoint(g, at, func(w io.Writer) error {
		_, err := io.Copy(w, checkpoint)
		return err
	})
}

// entryBatch collects entries, and writes them in pieces of about copyBatchBytes.
type entryBatch struct {
	write   func([]log.Entry) error
	entries []log.Entry
	bytes   int
}

func (b *entryBatch) add(e log.Entry) error {
	e.Payload = slices.Clone(e.Payload)
	b.entries = append(b.entries, e)
	b.bytes += len(e.Payload)
	if b.bytes < copyBatchBytes {
		return nil
	}
	return b.flush()
}

func (b *entryBatch) flush() error {
	entries := b.entries
	b.entries, b.bytes = nil, 0
	if len(entries) == 0 {
		return nil
	}
	return b.write(entries)
}

// copyTree durably copies a directory of another survivor, if that exists.
func (s *Survivor) copyTree(other *Survivor, from, to string) error {
	own := s.directory().Files
	entries, err := other.directory().Files.ReadDir(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := errors.Join(err, own.MkdirAll(to, 0o700)); err != nil {
		return err
	}
	for _, e := range entries {
		copyOne := s.copyFile
		if e.IsDir() {
			copyOne = s.copyTree
		}
		if err := copyOne(other, filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
	}
	return errors.Join(own.SyncDirectory(to), own.SyncDirectory(filepath.Dir(to)), own.SyncDirectory(s.data))
}

func (s *Survivor) copyFile(other *Survivor, from, to string) error {
	in, err := files.Open(other.directory().Files, from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := files.Create(s.directory().Files, to, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close())
}
