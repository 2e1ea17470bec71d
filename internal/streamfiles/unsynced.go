package streamfiles

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// Linux writes a file back in the background, and keeps an error for the next fsync. But it keeps that error in the
// file's inode, which it may evict while the file is closed. The fsync then succeeds, although the bytes are lost.
//
// So a file stays open from its first write until its fsync. That descriptor is the file's witness.
//
// A broker may have more busy streams than descriptors. An fsync before each close would slow all of them down. So an
// append without a witness leaves its checksum instead, and Sync reads the bytes back after the fsync. That is enough,
// because Linux evicts an inode only together with its cached pages. Either the fsync reports the error, or the read
// goes to the disk, and finds the loss.

// defaultOpenFiles is the number of witnesses of a Copy without Config.OpenFiles.
const defaultOpenFiles = 32

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)

	errLostWrite = fmt.Errorf("the disk has lost a write: %w", syscall.EIO)
)

// OpenFiles bounds the files that the streams of all groups keep open until their fsyncs. It is safe for concurrent use.
type OpenFiles struct{ left atomic.Int64 }

// NewOpenFiles returns a bound of n files.
func NewOpenFiles(n int) *OpenFiles {
	o := new(OpenFiles)
	o.left.Store(int64(n))
	return o
}

func (o *OpenFiles) take() bool {
	if o.left.Add(-1) < 0 {
		o.left.Add(1)
		return false
	}
	return true
}

// unsyncedFile is a file that waits for its fsync.
type unsyncedFile struct {
	witness files.File // nil if no descriptor was left
	spans   []span     // the appends that had no witness
}

// span holds the checksum of a file's bytes between two positions.
type span struct {
	from, to int64
	sum      uint32
}

// add extends a span by the bytes that follow it.
func (s *span) add(b []byte) {
	s.to += int64(len(b))
	s.sum = crc32.Update(s.sum, castagnoli, b)
}

// unsynced owns the files and directories that have changed since their last fsync. It is safe for concurrent use, but
// only one call of sync may run at a time.
type unsynced struct {
	system files.System
	open   *OpenFiles

	mu struct {
		sync.Mutex
		files       map[string]*unsyncedFile
		directories map[string]bool
		syncing     map[string]*unsyncedFile // those that the running sync has taken, unless they were removed since
	}
}

func newUnsynced(config Config) *unsynced {
	u := &unsynced{system: config.Files, open: cmp.Or(config.OpenFiles, NewOpenFiles(defaultOpenFiles))}
	u.mu.files, u.mu.directories = make(map[string]*unsyncedFile), make(map[string]bool)
	return u
}

// file returns a path's record, which it adds if necessary. REQUIRES: mu held.
func (u *unsynced) file(path string) *unsyncedFile {
	if u.mu.files[path] == nil {
		u.mu.files[path] = new(unsyncedFile)
	}
	return u.mu.files[path]
}

// noteNew notes a file whose name is not durable yet, with its directories.
func (u *unsynced) noteNew(path string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.file(path)
	for range 4 { // The file lies in DATA/streams/GROUP/QUEUE.
		path = filepath.Dir(path)
		u.mu.directories[path] = true
	}
}

// watch notes a file that was just written. It keeps the descriptor as the file's witness, or closes it if there is
// one already. If no descriptor is left, it returns false, and the caller must close the file.
func (u *unsynced) watch(f files.File) (hasWitness bool, err error) {
	u.mu.Lock()
	file := u.file(f.Name())
	if file.witness == nil && u.open.take() {
		file.witness = f
	}
	witness := file.witness
	u.mu.Unlock()
	if witness == nil || witness == f {
		return witness != nil, nil
	}
	return true, f.Close()
}

// noteAppend keeps the checksum of an append that has no witness.
func (u *unsynced) noteAppend(path string, b []byte, position int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	file := u.file(path)
	if n := len(file.spans); n == 0 || file.spans[n-1].to != position {
		file.spans = append(file.spans, span{from: position, to: position})
	}
	file.spans[len(file.spans)-1].add(b)
}

// forget gives up the writes to a file that is about to be removed, or to all files below such a directory. Another
// file may then get the same name.
func (u *unsynced) forget(path string) {
	var witnesses []files.File
	u.mu.Lock()
	paths := []string{path}
	if filepath.Ext(path) == "" {
		paths = slices.AppendSeq(slices.Collect(maps.Keys(u.mu.files)), maps.Keys(u.mu.syncing))
		paths = slices.DeleteFunc(paths, func(p string) bool { return !strings.HasPrefix(p, path) })
	}
	for _, p := range paths {
		delete(u.mu.syncing, p)
		if file := u.mu.files[p]; file != nil {
			witnesses = append(witnesses, file.witness)
			*file = unsyncedFile{}
		}
	}
	u.mu.Unlock()
	for _, f := range witnesses {
		_ = u.release(f) // Nothing relies on the file any more.
	}
}

// release closes a witness, which may be nil.
func (u *unsynced) release(witness files.File) error {
	if witness == nil {
		return nil
	}
	defer u.open.left.Add(1)
	return witness.Close()
}

// sync makes all noted changes durable, unless it is given an earlier failure. In any case, it closes all witnesses.
func (u *unsynced) sync(err error) error {
	u.mu.Lock()
	taken, directories := u.mu.files, u.mu.directories
	u.mu.files, u.mu.directories = make(map[string]*unsyncedFile), make(map[string]bool)
	u.mu.syncing = maps.Clone(taken)
	u.mu.Unlock()
	for _, path := range slices.Sorted(maps.Keys(taken)) {
		if err == nil {
			err = u.syncFile(path, taken[path])
		}
		err = cmp.Or(err, u.release(taken[path].witness))
	}
	for _, path := range slices.Sorted(maps.Keys(directories)) {
		if err == nil {
			err = ignoreMissing(u.system.SyncDirectory(path)) // The stream may be deleted.
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.syncing = nil
	return err
}

func (u *unsynced) syncFile(path string, file *unsyncedFile) error {
	f, err := u.system.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return ignoreMissing(err) // Retention may have removed the file.
	}
	if err := cmp.Or(file.witness, f).Sync(); err != nil {
		return errors.Join(err, f.Close())
	}
	err = readBack(f, file.spans)
	u.mu.Lock()
	if u.mu.syncing[path] == nil { // This may be another file of that name.
		err = nil
	}
	u.mu.Unlock()
	return errors.Join(err, f.Close())
}

// readBack compares a file's bytes with the checksums of its appends.
func readBack(f files.File, spans []span) error {
	for _, s := range spans {
		sum := crc32.New(castagnoli)
		_, err := io.CopyN(sum, io.NewSectionReader(f, s.from, s.to-s.from), s.to-s.from)
		if err != nil && err != io.EOF {
			return err
		}
		if err != nil || sum.Sum32() != s.sum {
			return fmt.Errorf("%s, bytes %d to %d: %w", f.Name(), s.from, s.to, errLostWrite)
		}
	}
	return nil
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
