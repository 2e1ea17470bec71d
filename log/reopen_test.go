package log

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

func openInMemory(t *testing.T, mount *memdisk.Mount) *Log {
	t.Helper()
	l, err := open(memoryDir, Options{SegmentBytes: small}, mount)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// killDuring fills a log, and kills its process before the given step on the disk of an operation. It returns
// false if the operation has fewer steps.
func killDuring(t *testing.T, d *memdisk.Disk, step int, operation func(*Log) error) (killed bool) {
	mount := d.Mount()
	l := openInMemory(t, mount)
	fill(t, l, 1, 1, 1, 10, bubbleBody)
	synctest.Wait()
	d.After(step, mount.Detach)
	err := operation(l)
	d.After(0, nil)
	wantOnlyFaults(t, err)
	mount.Detach()
	wantOnlyFaults(t, l.Close())
	return err != nil
}

// openAndLosePower returns what Open has found of group 1.
func openAndLosePower(t *testing.T, d *memdisk.Disk) string {
	l := openInMemory(t, d.Mount())
	_, last, known := l.Bounds(1)
	found := fmt.Sprintf("floor %v, last entry %v, known %t", l.Floor(1), last, known)
	d.LosePower()
	wantOnlyFaults(t, l.Close())
	return found
}

// A killed process leaves changes that are only in the page cache. The next one builds on all that it finds: it
// drops the entries below a checkpoint, and tells its leader which entries it has. So Open must make it durable.
func TestAllThatOpenFindsAfterAKillSurvivesAPowerFailure(t *testing.T) {
	noState := func(io.Writer) error { return nil }
	for name, operation := range map[string]func(*Log) error{
		"a checkpoint":            func(l *Log) error { return l.Checkpoint(1, at(1, 8), noState) },
		"an installed checkpoint": func(l *Log) error { return l.Checkpoint(1, at(2, 50), noState) },
		"Forget":                  func(l *Log) error { return l.Forget(1) },
		"an append to a new segment": func(l *Log) error {
			return await(l, Append{Group: 1, Entries: entries(1, 1, 11, 6, bubbleBody)})
		},
	} {
		for seed := range uint64(6) {
			synctest.Test(t, func(t *testing.T) {
				for step := 1; ; step++ {
					d := memdisk.New(seed)
					if !killDuring(t, d, step, operation) {
						return
					}
					want := openAndLosePower(t, d)
					if got := openAndLosePower(t, d); got != want {
						t.Fatalf("%s, killed at step %d, seed %d: a power failure undid what Open had found: got %s; want %s",
							name, step, seed, got, want)
					}
				}
			})
		}
	}
}
