package log

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// disk simulates a disk behind the page cache of Linux. The cache is a real directory, which every
// process reads; the disk's content is kept in memory. The simulation behaves as ext4 and XFS do:
//   - A write goes to the cache. A sync, or background writeback, writes the dirty pages. A page
//     that can't be written is still marked clean: one sync fails, and the next sync succeeds
//     without writing that page.
//   - If the first write of a page fails, the page reads as zeros after the next boot. Writing the
//     page again does not help, unless the file is first truncated to end before that page.
//   - Creations, removals and renames are durable once their directory is synced, and possibly
//     earlier.
//   - After a power failure each dirty page has the old bytes, the new bytes, or some sectors of
//     each.
type disk struct {
	files.System
	dir string

	mu struct {
		sync.Mutex
		// This hook is called before each step (a file operation) with the step's name and path. If the
		// hook returns an error, the step fails; a failing sync still marks the pages clean.
		before func(step, path string) error
		cached map[string]*inode // all files, keyed by their path relative to dir
		named  map[string]*inode // the files whose names are durable, keyed in the same way
		names  []naming          // directory changes that are not synced yet
		room   room
		random *rand.Rand // if set, triggers background writeback at random
		killed bool       // the process is dead, so steps have no effect
	}
}

// inode is a file, independent of its names.
type inode struct {
	clean  []byte       // the content that the kernel regards as written
	stored []byte       // the content on the disk
	kept   int          // the length of the prefix of stored that no truncation has cut off
	places map[int]bool // pages that are allocated on the disk
	pages  map[int]page
	failed error  // writeback error, reported by the next sync
	last   []byte // the cached content when the file was removed
}

// page is the state of a file's page on the disk.
type page uint8

const (
	unwritten page = iota
	written
	hole // the page's first write failed
)

func newInode(b []byte) *inode {
	f := &inode{clean: b, stored: b, kept: len(b), places: map[int]bool{}, pages: map[int]page{}}
	for at := 0; at < len(b); at += diskPage {
		f.places[at/diskPage], f.pages[at/diskPage] = true, written
	}
	return f
}

// room is the disk's free space for new pages.
type room struct {
	limited bool
	pages   int
	// With thin provisioning, the device has less space than the file system believes. Writes
	// succeed, and syncs fail.
	thin bool
}

// naming is a change to a directory. The old path is empty for a creation, and the new path is
// empty for a removal.
type naming struct {
	from, to string
	file     *inode
}

const (
	diskPage = 4 << 10
	sector   = 512
)

var errKilled = errors.New("killed")

func (n naming) dir() string {
	if n.to == "" {
		return filepath.Dir(n.from)
	}
	return filepath.Dir(n.to)
}

// newDisk returns a disk that holds the directory's current content.
func newDisk(t testing.TB, dir string) *disk {
	t.Helper()
	d := &disk{System: files.OS, dir: dir}
	d.mu.cached = map[string]*inode{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		d.mu.cached[d.relative(path)] = newInode(b)
		return err
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	d.mu.named = maps.Clone(d.mu.cached)
	return d
}

func (d *disk) hook(before func(step, path string) error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.before = before
}

// step locks mu and runs a step, unless the hook returns an error.
func (d *disk) step(name, path string, do func(failed error) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.killed {
		return errKilled
	}
	d.look(filepath.Dir(path))
	if r := d.mu.random; r != nil && len(d.mu.cached) > 0 && r.IntN(4) == 0 {
		d.writeSomething(r)
	}
	var failed error
	if d.mu.before != nil {
		failed = d.mu.before(name, path)
	}
	if d.mu.killed {
		return errKilled
	}
	if failed != nil && name != "sync" && name != "sync end" && name != "seal" {
		return failed
	}
	return do(failed)
}

func (d *disk) relative(path string) string {
	r, err := filepath.Rel(d.dir, path)
	if err != nil {
		panic(err)
	}
	return r
}

// look registers the files that were created outside any step. REQUIRES: mu held.
func (d *disk) look(dir string) {
	if !strings.HasPrefix(dir, d.dir) {
		return
	}
	names, _ := os.ReadDir(dir) // A missing directory has no files.
	for _, n := range names {
		path := d.relative(filepath.Join(dir, n.Name()))
		if !n.IsDir() && d.mu.cached[path] == nil {
			f := newInode(nil)
			d.mu.cached[path] = f
			d.mu.names = append(d.mu.names, naming{to: path, file: f})
		}
	}
}

// content returns a file's cached bytes. REQUIRES: mu held.
func (d *disk) content(f *inode) []byte {
	for path, g := range d.mu.cached {
		if f == g {
			if b, err := os.ReadFile(filepath.Join(d.dir, path)); err == nil {
				return b
			}
			return f.clean // A test has removed it.
		}
	}
	return f.last
}

// dirty returns the pages of a file that have changed. REQUIRES: mu held.
func (f *inode) dirty(b []byte) (pages []int) {
	for at := 0; at < len(b); at += diskPage {
		end := min(at+diskPage, len(b))
		if end > len(f.clean) || !bytes.Equal(b[at:end], f.clean[at:end]) {
			pages = append(pages, at/diskPage)
		}
	}
	return pages
}

// flush writes a file's changed pages. On an error, some or all of these pages are lost. REQUIRES:
// mu held.
func (d *disk) flush(f *inode, failed error) error {
	b := d.content(f)
	stored := make([]byte, len(b))
	copy(stored, f.stored[:f.kept])
	result := failed
	for _, n := range f.dirty(b) {
		lost := failed != nil && (d.mu.random == nil || d.mu.random.IntN(2) == 0)
		if !lost && !d.take(f, n) {
			lost, result = true, syscall.ENOSPC
		}
		at := n * diskPage
		switch {
		case !lost && f.pages[n] != hole:
			copy(stored[at:], b[at:min(at+diskPage, len(b))])
			f.pages[n] = written
		case f.pages[n] != written:
			f.pages[n] = hole
		}
	}
	f.stored, f.kept, f.clean = stored, len(stored), b
	return result
}

// take allocates disk space for a page. REQUIRES: mu held.
func (d *disk) take(f *inode, n int) bool {
	if r := &d.mu.room; !f.places[n] && r.limited {
		if r.pages == 0 {
			return false
		}
		r.pages--
	}
	f.places[n] = true
	return true
}

// free deallocates a file's pages, starting at the given page number. REQUIRES: mu held.
func (d *disk) free(f *inode, from int) {
	for n := range f.places {
		if n >= from {
			delete(f.places, n)
			d.mu.room.pages++
		}
	}
	maps.DeleteFunc(f.pages, func(n int, _ page) bool { return n >= from })
}

// writeSomething simulates background writeback of a file. REQUIRES: mu held.
func (d *disk) writeSomething(r *rand.Rand) {
	paths := slices.Sorted(maps.Keys(d.mu.cached))
	f := d.mu.cached[paths[r.IntN(len(paths))]]
	if err := d.flush(f, nil); err != nil {
		f.failed = err
	}
}

// write flushes a file for a sync. REQUIRES: mu held.
func (d *disk) write(path string, failed error) error {
	f := d.mu.cached[d.relative(path)]
	if failed == nil {
		failed = f.failed
	}
	f.failed = nil // The error is reported only once.
	return d.flush(f, failed)
}

func (d *disk) SyncDirectory(dir string) error {
	return d.step("syncdir", dir, func(error) error {
		d.look(dir)
		later := d.mu.names[:0]
		for _, n := range d.mu.names {
			if filepath.Join(d.dir, n.dir()) == dir {
				n.apply(d.mu.named)
			} else {
				later = append(later, n)
			}
		}
		d.mu.names = later
		return nil
	})
}

func (n naming) apply(named map[string]*inode) {
	delete(named, n.from)
	if n.to != "" {
		named[n.to] = n.file
	}
}

func (d *disk) Rename(from, to string) error {
	return d.step("rename", to, func(error) error {
		source, target := d.relative(from), d.relative(to)
		f := d.mu.cached[source]
		d.replace(target)
		delete(d.mu.cached, source)
		d.mu.cached[target] = f
		d.mu.names = append(d.mu.names, naming{source, target, f})
		return os.Rename(from, to)
	})
}

func (d *disk) Remove(path string) error {
	return d.step("remove", path, func(error) error {
		d.replace(d.relative(path))
		d.mu.names = append(d.mu.names, naming{from: d.relative(path)})
		return os.Remove(path)
	})
}

// replace removes a file from the cache when the file loses its name. REQUIRES: mu held.
func (d *disk) replace(path string) {
	if f := d.mu.cached[path]; f != nil {
		f.last = d.content(f)
		d.free(f, 0)
		delete(d.mu.cached, path)
	}
}

// fits allocates space for n bytes of a file, and returns how many fit. REQUIRES: mu held.
func (d *disk) fits(f *inode, at int64, n int) int {
	if d.mu.room.thin {
		return n
	}
	for k := int(at / diskPage); k*diskPage < int(at)+n; k++ {
		if !d.take(f, k) {
			return max(0, k*diskPage-int(at))
		}
	}
	return n
}

// evict drops the clean pages from the cache and reloads them from the disk.
func (d *disk) evict(t testing.TB) {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	for path, f := range d.mu.cached {
		b := d.content(f)
		left, dirty := make([]byte, len(b)), f.dirty(b)
		copy(left, f.stored[:min(f.kept, len(b))])
		for _, n := range dirty {
			copy(left[n*diskPage:], b[n*diskPage:min((n+1)*diskPage, len(b))])
		}
		for n := range len(f.clean) / diskPage {
			if !slices.Contains(dirty, n) {
				copy(f.clean[n*diskPage:(n+1)*diskPage], left[n*diskPage:])
			}
		}
		if !bytes.Equal(left, b) {
			mustWrite(t, filepath.Join(d.dir, path), left)
		}
	}
}

// kill copies the directory as a killed process leaves it. REQUIRES: mu held.
func (d *disk) kill(t testing.TB, to string) {
	t.Helper()
	err := filepath.WalkDir(d.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		return put(to, d.relative(path), b)
	})
	if err != nil {
		t.Error(err)
	}
}

func put(dir, path string, b []byte) error {
	path = filepath.Join(dir, path)
	return errors.Join(os.MkdirAll(filepath.Dir(path), dirPerms), os.WriteFile(path, b, filePerms))
}

// losePower fills a directory with the files that the disk would hold after a power failure. The
// files have all durable data. If a random source is given, they also have a random part of the
// unsynced data. REQUIRES: mu held, or the log stopped.
func (d *disk) losePower(t testing.TB, to string, random *rand.Rand) {
	t.Helper()
	if err := os.MkdirAll(to, dirPerms); err != nil {
		t.Error(err)
	}
	for path, f := range d.namesLeft(random) {
		b := slices.Clone(f.stored)
		if random != nil {
			b = f.tear(d.content(f), random)
		}
		if err := put(to, path, b); err != nil {
			t.Error(err)
		}
	}
}

// namesLeft returns the disk's files after a power failure. In each directory, a prefix of the
// unsynced changes survives. REQUIRES: mu held.
func (d *disk) namesLeft(random *rand.Rand) map[string]*inode {
	for _, dir := range []string{"", segmentsName, indexesName, checkpointsName} {
		d.look(filepath.Join(d.dir, dir))
	}
	named := maps.Clone(d.mu.named)
	if random == nil {
		return named
	}
	ended := map[string]bool{}
	for _, n := range d.mu.names {
		dir := n.dir()
		if ended[dir] = ended[dir] || random.IntN(4) == 0; !ended[dir] {
			n.apply(named)
		}
	}
	return named
}

// tear returns a file's possible content after a power failure. b is its cached content.
func (f *inode) tear(b []byte, random *rand.Rand) []byte {
	left, dirty := slices.Clone(f.stored), f.dirty(b)
	how := random.IntN(5)
	if len(dirty) == 0 || how == 0 {
		return left
	}
	if n := len(f.stored) + random.IntN(max(len(b)-len(f.stored), 0)+1); n > len(left) {
		left = append(left, make([]byte, n-len(left))...) // The size may reach the disk before the bytes.
	}
	for _, n := range dirty {
		for at := n * diskPage; at < min((n+1)*diskPage, len(left), len(b)); at += sector {
			into := left[at:min(at+sector, len(left))]
			switch {
			case f.pages[n] == hole:
			case how == 1 || random.IntN(4) > 0:
				copy(into, b[at:])
			case how == 2 && at >= len(f.stored):
				for k := range into {
					into[k] = byte(random.Uint32())
				}
			}
		}
	}
	return left
}

func openOn(t testing.TB, d *disk, o Options) *Log {
	t.Helper()
	if o.SegmentBytes == 0 {
		o.SegmentBytes = small
	}
	l, err := open(d.dir, o, d)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func openFaulty(t testing.TB, dir string, o Options) (*Log, *disk) {
	t.Helper()
	d := newDisk(t, dir)
	return openOn(t, d, o), d
}
