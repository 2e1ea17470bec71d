package files

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// overlay owns the changes that a program has made to the operating system's files, without making them there.
type overlay struct {
	mu sync.Mutex
	// nodes has each path that was looked up or changed. A removed path has nil, which hides the original.
	nodes map[string]*node
}

// NewOverlay returns a view of the operating system's files that keeps all changes in memory. So code that repairs
// files as it opens them can read a disk that is mounted read-only, or one that must stay as it is.
//
// The original files must not change meanwhile. A lock is always a shared one, on the original file.
func NewOverlay() System { return &overlay{nodes: make(map[string]*node)} }

// find returns the node at a path. REQUIRES: mu held.
func (o *overlay) find(path string) (*node, error) {
	path = filepath.Clean(path)
	n, isKnown := o.nodes[path]
	if !isKnown {
		info, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		n = &node{mode: info.Mode(), modified: info.ModTime(), size: info.Size(), origin: path, originSize: info.Size()}
		o.nodes[path] = n
	}
	if n == nil {
		return nil, &fs.PathError{Op: "stat", Path: path, Err: fs.ErrNotExist}
	}
	return n, nil
}

// place puts a node at a path, whose directory must exist. REQUIRES: mu held.
func (o *overlay) place(path string, n *node) error {
	if _, err := o.find(filepath.Dir(path)); err != nil {
		return err
	}
	o.nodes[filepath.Clean(path)] = n
	return nil
}

func (o *overlay) OpenFile(path string, flag int, perm fs.FileMode) (File, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	n, err := o.find(path)
	switch {
	case err == nil && flag&os.O_EXCL != 0:
		err = &fs.PathError{Op: "open", Path: path, Err: fs.ErrExist}
	case errors.Is(err, fs.ErrNotExist) && flag&os.O_CREATE != 0:
		n = &node{mode: perm, modified: time.Now()}
		err = o.place(path, n)
	}
	if err != nil {
		return nil, err
	}
	f := &overlayFile{mu: &o.mu, node: n, name: path}
	if n.origin != "" {
		if f.original, err = Open(OS, n.origin); err != nil {
			return nil, err
		}
	}
	if flag&os.O_TRUNC != 0 {
		n.truncate(0)
	}
	return f, nil
}

func (o *overlay) Rename(from, to string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	n, err := o.find(from)
	if err != nil || filepath.Clean(from) == filepath.Clean(to) {
		return err
	}
	if err := o.place(to, n); err != nil {
		return err
	}
	return o.place(from, nil)
}

func (o *overlay) Remove(path string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	n, err := o.find(path)
	if err != nil {
		return err
	}
	if n.mode.IsDir() {
		entries, err := o.list(path)
		if err != nil {
			return err
		}
		if len(entries) > 0 {
			return &fs.PathError{Op: "remove", Path: path, Err: fs.ErrExist}
		}
	}
	return o.place(path, nil)
}

func (o *overlay) MkdirAll(dir string, perm fs.FileMode) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for dir = filepath.Clean(dir); ; dir = filepath.Dir(dir) {
		if _, err := o.find(dir); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		o.nodes[dir] = &node{mode: fs.ModeDir | perm, modified: time.Now()}
	}
}

func (o *overlay) ReadDir(dir string) ([]fs.DirEntry, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.list(dir)
}

// list implements ReadDir. REQUIRES: mu held.
func (o *overlay) list(dir string) (entries []fs.DirEntry, err error) {
	parent, err := o.find(dir)
	if err != nil {
		return nil, err
	}
	if parent.origin != "" {
		originals, err := os.ReadDir(parent.origin)
		if err != nil {
			return nil, err
		}
		for _, e := range originals { // This adds them to o.nodes.
			if _, err := o.find(filepath.Join(dir, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
		}
	}
	for _, path := range slices.Sorted(maps.Keys(o.nodes)) {
		if n := o.nodes[path]; n != nil && n != parent && filepath.Dir(path) == filepath.Clean(dir) {
			entries = append(entries, fs.FileInfoToDirEntry(n.describe(path)))
		}
	}
	return entries, nil
}

func (o *overlay) Stat(path string) (fs.FileInfo, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	n, err := o.find(path)
	if err != nil {
		return nil, err
	}
	return n.describe(path), nil
}

func (o *overlay) Touch(path string, now time.Time) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	n, err := o.find(path)
	if err == nil {
		n.modified = now
	}
	return err
}

// overlaySpace is the free space that an overlay reports. Only the process's memory limits it.
const overlaySpace = 1 << 50

func (o *overlay) FreeSpace(string) (int64, error) { return overlaySpace, nil }

func (o *overlay) Volume(string) (Volume, error) { return Volume{}, nil }

func (o *overlay) SyncDirectory(string) error { return nil }

func (o *overlay) CanWrite(string) error { return nil }

func (o *overlay) AvoidCopyOnWrite(string) error { return nil }
