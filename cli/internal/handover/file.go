package handover

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/mirrormq/mirrormq/internal/base"
)

// syncer is the part of os.File that a file needs.
type syncer interface {
	io.Writer
	Sync() error
}

// file is the Output for a regular file. The caller writes while a goroutine syncs, and all messages that arrive
// during one fsync share the next.
type file struct {
	target    syncer
	syncEntry func() error // nil once the directory's entry is synced
	failed    func(error)
	wake      chan struct{}
	running   sync.WaitGroup
	open      sync.WaitGroup // counts the messages that are neither safe nor given up

	mu struct {
		sync.Mutex
		buffer   *bufio.Writer
		unsynced []func()
		// err is final. After a failed fsync the system may have dropped the data, and still let the next one succeed.
		err error
	}
}

func newFile(target syncer, syncEntry func() error, failed func(error)) *file {
	f := &file{target: target, syncEntry: syncEntry, failed: failed, wake: make(chan struct{}, 1)}
	f.mu.buffer = bufio.NewWriterSize(target, 64<<10)
	f.running.Go(func() {
		for range f.wake {
			f.syncBatch()
		}
	})
	return f
}

func (f *file) Put(_ context.Context, text []byte, safe func()) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.err != nil {
		return f.mu.err
	}
	if _, err := f.mu.buffer.Write(text); err != nil {
		f.mu.err = notStored(err)
		return f.mu.err
	}
	f.mu.unsynced = append(f.mu.unsynced, safe)
	f.open.Add(1)
	select {
	case f.wake <- struct{}{}:
	default:
	}
	return nil
}

// syncBatch makes the messages safe that were put before the call.
func (f *file) syncBatch() {
	batch, err := f.takeBatch()
	defer f.open.Add(-len(batch))
	if err == nil && len(batch) > 0 {
		err = f.sync()
	}
	if err != nil {
		f.mu.Lock()
		f.mu.err = err
		f.mu.Unlock()
		f.failed(err)
		return
	}
	for _, safe := range batch {
		safe()
	}
}

// takeBatch writes the buffer out, and returns the callbacks of all messages that wait for an fsync.
func (f *file) takeBatch() (batch []func(), err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	batch, f.mu.unsynced = f.mu.unsynced, nil
	if f.mu.err != nil {
		return batch, f.mu.err
	}
	return batch, notStored(f.mu.buffer.Flush())
}

func (f *file) sync() error {
	err := f.target.Sync()
	if err == nil && f.syncEntry != nil {
		err = f.syncEntry()
		f.syncEntry = nil
	}
	return notStored(err)
}

func (f *file) Flush() error {
	f.open.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.err
}

func (f *file) Close() {
	close(f.wake)
	f.running.Wait()
}

func notStored(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w; the file may end in the middle of a message", err)
}

// syncEntry syncs the directory of a file, because the shell may have just created that file. It does nothing if the
// system doesn't tell the path, as only Linux does, or if the user may not read the directory.
func syncEntry(f *os.File) error {
	path, err := os.Readlink(descriptorPath(f))
	if err != nil {
		return nil
	}
	err = base.SyncDirectory(filepath.Dir(path))
	if os.IsPermission(err) || os.IsNotExist(err) {
		return nil
	}
	return err
}

// descriptorPath returns the link that Linux keeps for an open file.
func descriptorPath(f *os.File) string { return fmt.Sprintf("/proc/self/fd/%d", f.Fd()) }
