package log

import (
	"errors"
	"syscall"
	"testing"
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
		if n := len(spareFiles(t, dir)); n != c.files {
			t.Errorf("there are %d reserve files with %d bytes free, want %d", n, c.free, c.files)
		}
	}
}
