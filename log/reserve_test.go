package log

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

// A process exits while the disk is completely full. The reserved disk space lets the next process
// open the log and write acks.
func TestALogStartsOnAFullDisk(t *testing.T) {
	for name, reserved := range map[string]bool{"with its reserve": true, "without a reserve": false} {
		t.Run(name, func(t *testing.T) {
			d := newDisk(t, t.TempDir())
			l := openOn(t, d, Options{})
			if reserved {
				l.KeepReserve(100 * small)
				l.KeepReserve(100 * small)
			}
			fill(t, l, 1, 1, 1, 8, 300)
			d.mu.room = room{limited: true}
			l.KeepReserve(0)
			for range 2 { // Other processes take the freed space.
				d.mu.room.pages = 0
				l.KeepReserve(0)
			}
			d.mu.killed = true
			_ = l.Close()
			d.mu.killed = false
			l, err := open(d.dir, Options{SegmentBytes: small}, d)
			if !reserved {
				if !errors.Is(err, syscall.ENOSPC) {
					t.Fatalf("open = %v, %v, want ENOSPC", l, err)
				}
				return
			} else if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = l.Close() }()
			wantLast(t, l, 1, 1, 8)
			fill(t, l, 1, 1, 9, 1, 30)
		})
	}
}

func TestTheReserveIsReleasedWhenTheDiskIsFull(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{})
	for _, c := range []struct {
		free  int64
		files int
	}{{2*small - 1, 0}, {3 * small, 1}, {3 * small, 1}, {4 * small, 2}, {small / 8, 2}, {small/8 - 1, 1}, {0, 1}, {3 * small, 1}, {4 * small, 2}} {
		l.KeepReserve(c.free)
		isEmpty := func(path string) bool { return strings.Count(filepath.Base(path), "-") > 1 } // Those reserve inodes.
		if n := len(slices.DeleteFunc(spareFiles(t, dir), isEmpty)); n != c.files {
			t.Errorf("there are %d reserve files with %d bytes free, want %d", n, c.free, c.files)
		}
	}
}

// likeZFS is a file system whose Allocate only sets a file's size.
type likeZFS struct{ files.System }

type neverAllocated struct{ files.File }

func (f neverAllocated) Allocate(size int64) error { return f.Truncate(size) }

func (s likeZFS) OpenFile(path string, flag int, perm fs.FileMode) (files.File, error) {
	return openWrapped(s.System, path, flag, perm, func(f files.File) files.File { return neverAllocated{f} })
}

func TestTheReservesTakeSpaceWhereAllocateDoesNot(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("skipped: only Linux has Allocate")
	}
	const size = 256 << 10
	dir := t.TempDir()
	l, err := open(dir, Options{SegmentBytes: size}, likeZFS{fastFiles})
	testsupport.Must(t, err)
	defer mustClose(t, l)
	seen := map[string]bool{string(make([]byte, size)): true}
	for _, name := range []string{startReserve, releaseReserve} {
		l.KeepReserve(100 * size)
		content, err := os.ReadFile(filepath.Join(dir, segmentsName, name))
		if err != nil || len(content) != size || seen[string(content)] {
			t.Errorf("%s has %d bytes (error: %v), want %d that are neither zeros nor the other reserve's", name, len(content), err, size)
		}
		seen[string(content)] = true
	}
}

// twoVolumes has the checkpoints in a file system of their own, with the given free inodes.
type twoVolumes struct {
	files.System
	freeInodes int64
}

func (s *twoVolumes) Volume(dir string) (files.Volume, error) {
	if filepath.Base(dir) == checkpointsName {
		return files.Volume{Device: 1, Inodes: 1000, FreeInodes: s.freeInodes}, nil
	}
	return files.Volume{}, nil
}

func TestCheckpointsOnAVolumeHaveTheirOwnReserves(t *testing.T) {
	system := &twoVolumes{System: memdisk.New(1).Mount()}
	expect := func(when string, want int) {
		t.Helper()
		if found, err := system.ReadDir(filepath.Join(memoryDir, checkpointsName)); len(found) != want {
			t.Errorf("%s, there are %d reserve files (error: %v), want %d", when, len(found), err, want)
		}
	}
	l, err := open(memoryDir, Options{SegmentBytes: small}, system)
	testsupport.Must(t, err)
	for _, step := range []struct {
		freeInodes int64
		files      int
	}{{reserveInodes, reserveInodes / 2}, {500, 1 + reserveInodes}, {500, 2 + 2*reserveInodes}, {1, 2 + reserveInodes}, {1 + reserveInodes, 2 + reserveInodes}} {
		system.freeInodes = step.freeInodes
		l.KeepReserve(100 * small)
		expect(fmt.Sprint("with ", step.freeInodes, " free inodes"), step.files)
	}
	mustClose(t, l)
	l, err = open(memoryDir, Options{SegmentBytes: small}, system)
	testsupport.Must(t, err)
	defer mustClose(t, l)
	expect("after a restart", 0)
}
