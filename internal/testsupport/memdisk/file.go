package memdisk

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"syscall"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// file is an open file. It implements files.File.
type file struct {
	mount    *Mount
	node     *node
	path     string
	flag     int
	position int64
	shared   bool // the kind of its lock, if it holds one
}

// REQUIRES: the disk's mutex held.
func (m *Mount) open(n *node, path string, flag int) *file {
	f := &file{mount: m, node: n, path: path, flag: flag}
	m.opened[f] = true
	n.opened[f] = false
	return f
}

// REQUIRES: the disk's mutex held.
func (f *file) close() {
	delete(f.mount.opened, f)
	delete(f.node.opened, f)
	f.mount.disk.account(f.node)
}

// look runs an operation under the disk's mutex, unless the file is closed.
func (f *file) look(op string, do func() error) error {
	return f.mount.look(op, f.path, func() error {
		if !f.mount.opened[f] {
			return fs.ErrClosed
		}
		return do()
	})
}

// edit is like look, for an operation that changes the content.
func (f *file) edit(op string, do func(step uint64) error) error {
	return f.mount.change(op, f.path, func(step uint64) error {
		switch {
		case !f.mount.opened[f]:
			return fs.ErrClosed
		case f.flag&(os.O_WRONLY|os.O_RDWR) == 0:
			return syscall.EBADF
		}
		defer f.mount.disk.account(f.node)
		return do(step)
	})
}

func (f *file) Name() string { return f.path }

func (f *file) Close() error {
	return f.look("close", func() error {
		f.close()
		return nil
	})
}

func (f *file) Stat() (info fs.FileInfo, err error) {
	err = f.look("stat", func() error {
		info = describe(f.path, f.node)
		return nil
	})
	return info, err
}

func (f *file) Read(b []byte) (int, error) {
	n, err := f.read(b, &f.position)
	if err == nil && n == 0 && len(b) > 0 {
		err = io.EOF
	}
	return n, err
}

func (f *file) ReadAt(b []byte, at int64) (int, error) {
	n, err := f.read(b, &at)
	if err == nil && n < len(b) {
		err = io.EOF
	}
	return n, err
}

// read reads at a position, and advances it.
func (f *file) read(b []byte, at *int64) (n int, err error) {
	err = f.look("read", func() error {
		switch {
		case f.flag&os.O_WRONLY != 0:
			return syscall.EBADF
		case *at < 0:
			return syscall.EINVAL
		}
		n = f.node.content.read(b, *at)
		*at += int64(n)
		return nil
	})
	return n, err
}

func (f *file) Write(b []byte) (int, error) { return f.write(b, &f.position) }

func (f *file) WriteAt(b []byte, at int64) (int, error) { return f.write(b, &at) }

// write writes at a position, and advances it.
func (f *file) write(b []byte, at *int64) (n int, err error) {
	err = f.edit("write", func(step uint64) error {
		if *at < 0 {
			return syscall.EINVAL
		}
		end, err := f.mount.disk.fit(f.node, *at+int64(len(b)))
		n = int(max(end-*at, 0))
		f.node.content.write(step, b[:n], *at)
		if bytes.Count(b[:n], []byte{0}) < n {
			f.mount.disk.written += int64(n)
		}
		*at += int64(n)
		return err
	})
	return n, err
}

func (f *file) Seek(offset int64, whence int) (int64, error) {
	err := f.look("seek", func() error {
		switch whence {
		case io.SeekCurrent:
			offset += f.position
		case io.SeekEnd:
			offset += f.node.content.size
		}
		if offset < 0 {
			return syscall.EINVAL
		}
		f.position = offset
		return nil
	})
	if err != nil {
		return 0, err
	}
	return offset, nil
}

// Truncate extends a file even on a full disk, as it does on a real one.
func (f *file) Truncate(size int64) error {
	return f.edit("truncate", func(step uint64) error {
		if size < 0 {
			return syscall.EINVAL
		}
		f.node.content.resize(step, size)
		return nil
	})
}

// Allocate keeps the space that it has got before the disk was full, as ext4 does.
func (f *file) Allocate(size int64) error {
	return f.edit("fallocate", func(step uint64) error {
		fits, err := f.mount.disk.fit(f.node, size)
		f.node.content.resize(step, max(fits, f.node.content.size))
		return err
	})
}

func (f *file) Sync() error {
	return f.mount.sync(f.path, func() (*node, error) {
		if !f.mount.opened[f] {
			return nil, fs.ErrClosed
		}
		return f.node, nil
	})
}

func (f *file) SyncData() error { return f.Sync() }

func (f *file) StartWriteBack(_, _ int64) {}

func (f *file) Lock(shared bool) error {
	return f.look("flock", func() error {
		for other, locks := range f.node.opened {
			if locks && other != f && !(shared && other.shared) {
				return files.ErrLocked
			}
		}
		f.node.opened[f] = true
		f.shared = shared
		return nil
	})
}
