package log

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestAFullDiskStopsTheLogAndLosesNothingAcknowledged(t *testing.T) {
	if os.Getuid() != 0 {
		testsupport.Impossible(t, "mounting a small tmpfs requires root")
	}
	mount := t.TempDir()
	if err := syscall.Mount("tmpfs", mount, "tmpfs", 0, "size=192k"); err != nil {
		testsupport.Impossible(t, "no tmpfs here: "+err.Error())
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(mount, 0); err != nil {
			t.Error(err)
		}
	})
	dir := filepath.Join(mount, "log")
	l := mustOpen(t, dir, Options{SegmentBytes: 64 << 10})
	last := uint64(0)
	var err error
	for err == nil {
		if err = await(l, Append{Group: 1, Entries: entries(1, 1, last+1, 1, 3000)}); err == nil {
			last++
		}
	}
	if !errors.Is(err, syscall.ENOSPC) || last < 10 {
		t.Fatalf("after %d entries an append returned %v, want ENOSPC after at least 10 entries", last, err)
	}
	if err := await(l, Append{Group: 1, Entries: entries(1, 1, last+1, 1, 24)}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("a later, smaller append returned %v, want ENOSPC", err)
	}
	if err := l.Close(); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("Close = %v, want ENOSPC", err)
	}
	// The disk is still full: there is no space to write the newest segment to a new file.
	for range 2 {
		if l, err := open(dir, Options{SegmentBytes: 64 << 10}, fastFiles); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("open = %v, %v, want ENOSPC", l, err)
		}
	}
	if err := syscall.Mount("tmpfs", mount, "tmpfs", syscall.MS_REMOUNT, "size=256k"); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, dir, Options{SegmentBytes: 64 << 10})
	_, got, _ := l.Bounds(1)
	if got.Index < last {
		t.Fatalf("the reopened log ends at %d, want at least %d", got.Index, last)
	}
	for i := uint64(1); i <= last; i++ {
		wantEntry(t, l, 1, 1, i, 3000)
	}
	if l.Stats().RepairedBytes == 0 {
		t.Fatal("bad test setup: the full disk left no partial write")
	}
	mustClose(t, l)
}
