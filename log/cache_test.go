package log

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// wantOnDisk simulates a power failure, and checks that the log then has the entries [first, last].
func wantOnDisk(t testing.TB, d *disk, first, last uint64) {
	t.Helper()
	dir := t.TempDir()
	d.mu.Lock() // An open log creates files in the background.
	d.losePower(t, dir, nil)
	d.mu.Unlock()
	l, err := open(dir, Options{SegmentBytes: small}, fastFiles)
	if err != nil {
		t.Fatalf("after a power failure: %v", err)
	}
	defer func() { _ = l.Close() }()
	for i := first; i <= last; i++ {
		wantEntry(t, l, 1, 1, i, 300)
	}
}

// This map lists the fsyncs of segments that can fail. Each function reports whether a step of the
// fake disk is the named fsync.
var failures = map[string]func(step, path string) bool{
	"an fsync": func(step, path string) bool {
		return step == "sync" && strings.Contains(path, segmentsName)
	},
	"the fsync of a full segment": func(step, _ string) bool { return step == "seal" },
	"the sync of a new segment's name": func(step, path string) bool {
		return step == "syncdir" && filepath.Base(path) == segmentsName
	},
}

// stoppedBy creates a log and stops it by making a step fail. It also returns the index of the
// last entry that was acknowledged.
func stoppedBy(t testing.TB, fails func(step, path string) bool) (d *disk, last uint64) {
	t.Helper()
	d = newDisk(t, t.TempDir())
	l := openOn(t, d, Options{})
	fill(t, l, 1, 1, 1, 20, 300)
	d.hook(func(step, path string) error {
		if fails(step, path) {
			return errInjected
		}
		return nil
	})
	for last = 20; last < 100; last++ {
		if err := await(l, Append{Group: 1, Entries: entries(1, 1, last+1, 1, 300)}); err != nil {
			break
		}
	}
	d.hook(nil)
	if err := l.Close(); !errors.Is(err, errInjected) {
		t.Fatalf("the log stopped with %v after entry %d, want the injected error", err, last)
	}
	return d, last
}

// After a failed fsync, the page cache holds entries that are not on the disk, and the next process
// finds them there. Every entry that the new process would report to a leader must be on the disk.
func TestOpenMakesEntriesDurableAfterAFailedFsync(t *testing.T) {
	for name, fails := range failures {
		t.Run(name, func(t *testing.T) {
			d, acked := stoppedBy(t, fails)
			l := openOn(t, d, Options{})
			_, last, _ := l.Bounds(1)
			if last.Index < acked {
				t.Fatalf("the reopened log ends at %d, want at least %d", last.Index, acked)
			}
			wantOnDisk(t, d, 1, last.Index)
			fill(t, l, 1, 1, last.Index+1, 50, 300)
			wantOnDisk(t, d, 1, last.Index+50)
		})
	}
}

// After a failed fsync, the test injects a second failure at each step of the next Open in turn.
func TestAFailedOpenAfterAFailedFsyncLosesNothing(t *testing.T) {
	t.Parallel()
	for name, fails := range failures {
		t.Run(name, func(t *testing.T) {
			for failing := 0; ; failing++ {
				d, acked := stoppedBy(t, fails)
				steps := 0
				d.hook(func(step, path string) error {
					if steps++; steps == failing+1 {
						return fmt.Errorf("%w: %s %s", errInjected, step, path)
					}
					return nil
				})
				l, err := open(d.dir, Options{SegmentBytes: small}, d)
				d.hook(nil)
				wantOnDisk(t, d, 1, acked)
				if err == nil {
					mustClose(t, l)
				} else if !errors.Is(err, errInjected) {
					t.Fatalf("open returned %v, want nil or the injected error", err)
				}
				l = openOn(t, d, Options{})
				_, last, _ := l.Bounds(1)
				fill(t, l, 1, 1, last.Index+1, 1, 300)
				wantOnDisk(t, d, 1, max(acked, last.Index)+1)
				if steps <= failing {
					if failing < 4 {
						t.Fatalf("opening the log takes %d steps, want at least 4", failing)
					}
					break
				}
			}
		})
	}
}

// A front record marks where the log begins, so that older segments can be dropped. If the front
// record never reached the disk, those segments must not be dropped.
func TestALostFrontRecordDropsNoSegments(t *testing.T) {
	d := newDisk(t, t.TempDir())
	l := openOn(t, d, Options{SlackBytes: 4 * small})
	fronts := 0
	d.hook(func(step, path string) error {
		if step != "sync" || filepath.Dir(path) != filepath.Join(d.dir, segmentsName) {
			return nil
		}
		found := 0
		if _, err := scanSegment(files.OS, path, sequenceOf(t, path), func(r record) error {
			if r.kind == kindFront {
				found++
			}
			return nil
		}); err != nil {
			t.Error(err)
		}
		if fronts = found; fronts > 0 {
			return errInjected
		}
		return nil
	})
	fill(t, l, 1, 1, 1, 1, 300) // This entry stays live, so compaction copies it.
	last := uint64(1)
	for ; l.Err() == nil && last < 1000; last++ {
		if await(l, Append{Group: 1, Entries: entries(1, 1, last+1, 1, 300)}) != nil {
			break
		}
		l.Release(1, last+1)
		if last%10 == 0 && l.Checkpoint(1, at(1, last+1), writeNothing) != nil {
			break
		}
	}
	d.hook(nil)
	if err := l.Close(); !errors.Is(err, errInjected) || fronts == 0 {
		t.Fatalf("the log stopped with %v after %d front records, want the injected error and at least one front record", err, fronts)
	}
	l = openOn(t, d, Options{SlackBytes: 4 * small})
	wantEntry(t, l, 1, 1, 1, 300)
	wantOnDisk(t, d, 1, 1)
}

// The closing record is the record that Close writes last. Here it spans two pages, and its fsync
// fails.
func TestOpenRewritesTheClosingRecord(t *testing.T) {
	d := newDisk(t, t.TempDir())
	o := Options{SegmentBytes: 16 * small, Fsync: Never} // Nothing is preallocated after the records.
	l, err := open(d.dir, o, d)
	if err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 1, 1, diskPage-syncedBytes/2-headerSize-2)})
	if n := tailRecords(l); n != diskPage-syncedBytes/2 {
		t.Fatalf("the closing record would begin at offset %d, want it to span two pages", n)
	}
	syncs := 0
	d.hook(func(step, path string) error {
		if step == "sync" && strings.Contains(path, segmentsName) {
			if syncs++; syncs == 2 {
				return errInjected
			}
		}
		return nil
	})
	if err := l.Close(); !errors.Is(err, errInjected) {
		t.Fatalf("Close = %v, want the injected error", err)
	}
	d.hook(nil)
	if l, err = open(d.dir, Options{SegmentBytes: 16 * small}, d); err != nil {
		t.Fatal(err)
	}
	defer func() { mustClose(t, l) }()
	if l.Stats().RepairedBytes != 0 {
		t.Fatal("bad test setup: the log does not end with the closing record")
	}
	fill(t, l, 1, 1, 2, 3, 300)
	lost := t.TempDir()
	d.mu.Lock()
	d.losePower(t, lost, nil)
	d.mu.Unlock()
	again := mustOpen(t, lost, Options{SegmentBytes: 16 * small})
	wantLast(t, again, 1, 1, 4)
}

// A process dies after it begins a segment, before the segment's name is durable. The next process
// then writes the previous segment's side index (the file that lists the segment's records).
func TestOpenSyncsTheDirectoryBeforeWritingASideIndex(t *testing.T) {
	d := newDisk(t, t.TempDir())
	l := openOn(t, d, Options{})
	wal, index := filepath.Join(d.dir, segmentsName), filepath.Join(d.dir, indexesName)
	d.hook(func(step, path string) error {
		d.mu.killed = step == "syncdir" && path == wal
		return nil
	})
	last := uint64(0)
	for await(l, Append{Group: 1, Entries: entries(1, 1, last+1, 1, 300)}) == nil {
		last++
	}
	_ = l.Close() // The simulated process is already dead.
	d.mu.killed = false
	named, made := false, 0
	d.hook(func(step, path string) error {
		named = named || (step == "syncdir" && path == wal)
		if filepath.Dir(path) == index {
			made++
			if !named {
				t.Errorf("the step %s on %s comes before the directory sync: a power failure now would leave the log with a missing segment", step, path)
			}
		}
		return nil
	})
	openOn(t, d, Options{})
	d.hook(nil)
	if made == 0 {
		t.Error("opening the log wrote no side index, want one")
	}
}
