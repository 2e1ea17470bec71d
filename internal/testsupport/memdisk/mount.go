package memdisk

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// Mount is the disk as one process sees it. It implements files.System.
type Mount struct {
	disk   *Disk
	opened map[*file]bool
}

var _ files.System = (*Mount)(nil)

// Detach does what kill -9 does. Every later or unfinished call fails with ErrDetached and changes nothing, and
// the mount's locks end. Unsynced data stay in the page cache, where other mounts see them.
func (m *Mount) Detach() {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	m.detach()
}

// REQUIRES: the disk's mutex held.
func (m *Mount) detach() {
	for f := range m.opened {
		f.close()
	}
	delete(m.disk.mounts, m)
}

// look runs an operation under the disk's mutex, unless the mount is detached.
func (m *Mount) look(op, path string, do func() error) error {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	err := ErrDetached
	if m.disk.mounts[m] {
		err = do()
	}
	if err != nil {
		return &fs.PathError{Op: op, Path: path, Err: err}
	}
	return nil
}

// change is like look, for an operation that changes or syncs something. The operation gets its number.
func (m *Mount) change(op, path string, do func(step uint64) error) error {
	d := m.disk
	for {
		var due func()
		err := m.look(op, path, func() error {
			if d.onDue != nil && d.steps+1 >= d.due {
				due = d.onDue
				d.onDue = nil
				return nil
			}
			d.steps++
			return do(d.steps)
		})
		if due == nil {
			return err
		}
		due()
	}
}

// sync makes durable what was changed in a node before the call.
func (m *Mount) sync(path string, find func() (*node, error)) error {
	d := m.disk
	var n *node
	var began uint64
	var failures int
	var takes time.Duration
	err := m.change("sync", path, func(step uint64) (err error) {
		if n, err = find(); err != nil {
			return err
		}
		began = step
		failures = n.failures
		if d.syncTime != nil {
			takes = d.syncTime()
		}
		if d.rate > 0 {
			takes += time.Duration(d.written-d.paidFor) * time.Second / time.Duration(d.rate)
			d.paidFor = d.written
		}
		return nil
	})
	if err != nil {
		return err
	}
	time.Sleep(takes)
	for m.hangs() {
		time.Sleep(hangPoll)
	}
	return m.look("sync", path, func() error {
		if d.failsSync {
			d.failsSync = false
			d.counts.FailedSyncs++
			n.failures++
			d.tear(n)
		}
		switch {
		case n.failures > failures: // The failure of a concurrent sync has lost this one's pages too.
			return syscall.EIO
		case n.mode.IsDir():
			d.names.sync(n, began)
		default:
			n.content.sync(began)
		}
		return nil
	})
}

func (m *Mount) hangs() bool {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	return m.disk.hangs > 0 && m.disk.mounts[m]
}

func (m *Mount) OpenFile(path string, flag int, perm fs.FileMode) (files.File, error) {
	var f files.File
	open := func(step uint64) error {
		n, err := m.findFile(step, path, flag, perm)
		if err == nil {
			f = m.open(n, path, flag)
		}
		return err
	}
	var err error
	if flag&(os.O_CREATE|os.O_TRUNC) != 0 {
		err = m.change("open", path, open)
	} else {
		err = m.look("open", path, func() error { return open(0) })
	}
	return f, err
}

// findFile returns a file, which it creates or empties if the flag says so. REQUIRES: the disk's mutex held.
func (m *Mount) findFile(step uint64, path string, flag int, perm fs.FileMode) (*node, error) {
	d := m.disk
	at, err := d.names.find(path)
	if err != nil {
		return nil, err
	}
	n := at.node()
	switch {
	case flag&^(os.O_WRONLY|os.O_RDWR|os.O_CREATE|os.O_EXCL|os.O_TRUNC) != 0:
		return nil, syscall.EINVAL
	case n == nil && flag&os.O_CREATE == 0:
		return nil, syscall.ENOENT
	case n == nil:
		n = newFile(perm)
		d.names.change(step, link{at, n})
	case flag&os.O_CREATE != 0 && flag&os.O_EXCL != 0:
		return nil, syscall.EEXIST
	case n.mode.IsDir():
		return nil, syscall.EISDIR
	case flag&os.O_TRUNC != 0:
		n.content.resize(step, 0)
		d.account(n)
	}
	return n, nil
}

func (m *Mount) Rename(from, to string) error {
	d := m.disk
	return m.change("rename", from, func(step uint64) error {
		source, err := d.names.existing(from)
		if err != nil {
			return err
		}
		target, err := d.names.find(to)
		switch {
		case err != nil || source == target:
			return err
		case source.node().mode.IsDir():
			return syscall.EISDIR // files.System renames only files.
		case target.node() != nil && target.node().mode.IsDir():
			return syscall.EEXIST
		}
		d.unlinked(target.node())
		d.names.change(step, link{target, source.node()}, link{source, nil})
		return nil
	})
}

func (m *Mount) Remove(path string) error {
	d := m.disk
	return m.change("remove", path, func(step uint64) error {
		at, err := d.names.existing(path)
		switch {
		case err != nil:
			return err
		case len(at.node().entries) > 0:
			return syscall.ENOTEMPTY
		case at == d.names.top:
			return syscall.EBUSY
		}
		d.unlinked(at.node())
		d.names.change(step, link{at, nil})
		return nil
	})
}

// MkdirAll makes each missing directory in an operation of its own. A full disk refuses new directories.
func (m *Mount) MkdirAll(dir string, perm fs.FileMode) error {
	if info, err := m.Stat(dir); err == nil && info.IsDir() {
		return nil
	}
	dir = filepath.Clean(dir)
	if parent := filepath.Dir(dir); parent != dir {
		if err := m.MkdirAll(parent, perm); err != nil {
			return err
		}
	}
	d := m.disk
	return m.change("mkdir", dir, func(step uint64) error {
		at, err := d.names.find(dir)
		switch {
		case err != nil:
			return err
		case at.node() != nil && at.node().mode.IsDir(): // Another goroutine has made it meanwhile.
			return nil
		case at.node() != nil:
			return syscall.ENOTDIR
		}
		n := newDirectory(perm)
		if _, err := d.fit(n, blockBytes); err != nil {
			return err
		}
		d.names.change(step, link{at, n})
		return nil
	})
}

// find returns the node of a path. REQUIRES: the disk's mutex held.
func (m *Mount) find(path string) (*node, error) {
	at, err := m.disk.names.existing(path)
	if err != nil {
		return nil, err
	}
	return at.node(), nil
}

// lookAt is like look, for an operation on a path that must exist.
func (m *Mount) lookAt(op, path string, do func(*node) error) error {
	return m.look(op, path, func() error {
		n, err := m.find(path)
		if err != nil {
			return err
		}
		return do(n)
	})
}

func (m *Mount) ReadDir(dir string) (entries []fs.DirEntry, err error) {
	err = m.lookAt("open", dir, func(n *node) error {
		if !n.mode.IsDir() {
			return syscall.ENOTDIR
		}
		for _, name := range slices.Sorted(maps.Keys(n.entries)) {
			entries = append(entries, fs.FileInfoToDirEntry(describe(name, n.entries[name])))
		}
		return nil
	})
	return entries, err
}

func (m *Mount) Stat(path string) (info fs.FileInfo, err error) {
	err = m.lookAt("stat", path, func(n *node) error {
		info = describe(path, n)
		return nil
	})
	return info, err
}

func (m *Mount) SyncDirectory(dir string) error {
	return m.sync(dir, func() (*node, error) { return m.find(dir) })
}

func (m *Mount) Touch(path string, _ time.Time) error { return m.check("chtimes", path) }

func (m *Mount) AvoidCopyOnWrite(dir string) error { return m.check("statfs", dir) }

func (m *Mount) CanWrite(dir string) error { return m.check("access", dir) }

// check is an operation that fails only if the path is missing.
func (m *Mount) check(op, path string) error {
	return m.lookAt(op, path, func(*node) error { return nil })
}

func (m *Mount) FreeSpace(dir string) (free int64, err error) {
	err = m.lookAt("statfs", dir, func(*node) error {
		free = max(m.disk.free, 0)
		return nil
	})
	return free, err
}

// Volume describes a single file system without a limit of inodes.
func (m *Mount) Volume(dir string) (files.Volume, error) {
	return files.Volume{}, m.check("statfs", dir)
}

// description implements fs.FileInfo.
type description struct {
	name string
	size int64
	mode fs.FileMode
}

func describe(path string, n *node) fs.FileInfo {
	return description{filepath.Base(path), n.content.size, n.mode}
}

func (d description) Name() string       { return d.name }
func (d description) Size() int64        { return d.size }
func (d description) Mode() fs.FileMode  { return d.mode }
func (d description) ModTime() time.Time { return time.Time{} }
func (d description) IsDir() bool        { return d.mode.IsDir() }
func (d description) Sys() any           { return nil }
