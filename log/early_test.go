package log

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// slowSyncs is a disk whose fsyncs of segments end only when the test says so. An fsync covers only
// the writes that preceded it.
type slowSyncs struct {
	*disk
	slow atomic.Bool
	end  chan error
}

func (s *slowSyncs) OpenFile(path string, flag int, perm fs.FileMode) (files.File, error) {
	return openWrapped(s.disk, path, flag, perm, func(f files.File) files.File { return slowFile{f, s} })
}

type slowFile struct {
	files.File
	syncs *slowSyncs
}

func (f slowFile) SyncData() error {
	err := f.File.SyncData()
	if f.syncs.slow.Load() && filepath.Base(filepath.Dir(f.Name())) == segmentsName {
		err = errors.Join(err, <-f.syncs.end)
	}
	return err
}

// openSlow returns a log with entry 1 of group 1, on a disk with slow fsyncs.
func openSlow(t *testing.T) (*Log, *slowSyncs) {
	t.Helper()
	return openSlowWith(t, Options{SegmentBytes: 4 * small})
}

func openSlowWith(t *testing.T, o Options) (*Log, *slowSyncs) {
	t.Helper()
	s := &slowSyncs{disk: newDisk(t, t.TempDir()), end: make(chan error)}
	l, err := open(s.dir, o, s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		close(s.end)
		_ = l.Close()
	})
	fill(t, l, 1, 1, 1, 1, 9)
	s.slow.Store(true)
	return l, s
}

// appendEarly appends one early entry to group 1, and waits until the log can do nothing more.
func appendEarly(t *testing.T, l *Log, index uint64, size int) {
	t.Helper()
	mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, index, 1, size), Early: true})
	synctest.Wait()
}

// endSync ends the running fsync once the next one may begin, and waits until the log can do nothing more.
func (s *slowSyncs) endSync(err error) {
	<-time.After(backgroundSyncInterval)
	s.end <- err
	synctest.Wait()
}

// lastAfterPowerLoss returns the last index of group 1 after a power failure.
func (s *slowSyncs) lastAfterPowerLoss(t *testing.T) uint64 {
	t.Helper()
	dir := t.TempDir()
	s.mu.Lock()
	s.losePower(t, dir, nil)
	s.mu.Unlock()
	l := mustOpen(t, dir, Options{SegmentBytes: 4 * small})
	defer mustClose(t, l)
	_, last, _ := l.Bounds(1)
	return last.Index
}

func TestEarlyAppendsAreWrittenDuringAnFsyncAndSyncedByTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := openSlow(t)
		appendEarly(t, l, 2, 9)
		appendEarly(t, l, 3, 9)
		wantEntry(t, l, 1, 1, 3, 9)
		if _, _, pending := l.Pending(); !pending || s.lastAfterPowerLoss(t) != 2 {
			t.Fatal("want a pending fsync that covers entry 2 and not entry 3")
		}
		s.endSync(nil)
		s.endSync(nil)
		if _, _, pending := l.Pending(); pending || s.lastAfterPowerLoss(t) != 3 {
			t.Fatal("want entry 3 durable without a further append, and nothing pending")
		}
	})
}

func TestOnAFastDiskEarlyAppendsShareAnFsyncButNoOtherAppendWaitsForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := openSlow(t)
		s.slow.Store(false)
		start := time.Now()
		for _, step := range []struct {
			what    string
			do      func()
			durable uint64
			at      time.Duration
		}{
			{"the first early append", func() { appendEarly(t, l, 2, 9) }, 2, 0},
			{"the next early append", func() { appendEarly(t, l, 3, 9) }, 2, 0},
			{"the interval", func() { <-time.After(backgroundSyncInterval) }, 3, backgroundSyncInterval},
			{"another append", func() { fill(t, l, 1, 1, 4, 1, 9) }, 4, backgroundSyncInterval},
		} {
			step.do()
			synctest.Wait()
			if at, last := time.Since(start), s.lastAfterPowerLoss(t); last != step.durable || at != step.at {
				t.Fatalf("after %s, entry %d is durable at %v, want entry %d at %v", step.what, last, at, step.durable, step.at)
			}
		}
	})
}

// If a synced record followed a record that is not durable, Open would refuse a torn tail as damage.
func TestAPowerFailureAmongEarlyAppendsIsNoDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := openSlow(t)
		appendEarly(t, l, 2, 9)
		appendEarly(t, l, 3, 3000)
		s.disk.hook(func(step, _ string) error { // The power fails before the second fsync writes anything.
			if step == "sync" {
				for seed := range uint64(20) {
					dir := t.TempDir()
					s.losePower(t, dir, rand.New(rand.NewPCG(seed, 0)))
					left, err := open(dir, Options{SegmentBytes: 4 * small}, fastFiles)
					if err != nil {
						t.Errorf("seed %d: %v, want the log to open", seed, err)
						continue
					}
					_ = left.Close()
				}
			}
			return nil
		})
		// The writer takes this append right after the end of the first fsync.
		l.Append(Append{Group: 1, Entries: entries(1, 1, 4, 1, 3000)})
		synctest.Wait()
		s.endSync(nil)
		s.disk.hook(nil)
	})
}

func TestDamageIsFoundBeforeALongStretchOfEarlyAppends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := openSlowWith(t, Options{SegmentBytes: 4 * batchBytes})
		appendEarly(t, l, 2, 3000)
		for index := uint64(3); index < 10; index++ { // Every fsync in the background overlaps a write.
			l.Append(Append{Group: 1, Entries: entries(1, 1, index, 1, batchBytes/4), Early: true})
			synctest.Wait()
			s.endSync(nil)
		}
		dir := t.TempDir()
		s.mu.Lock()
		s.losePower(t, dir, nil)
		s.mu.Unlock()
		tail := mustRead(t, tailFile(t, dir))
		tail[2000] ^= 1 // in entry 2
		mustWrite(t, tailFile(t, dir), tail)
		_ = wantDamage(t, dir)
	})
}

func TestOtherWorkWaitsUntilEarlyAppendsAreDurable(t *testing.T) {
	for name, work := range map[string]func(*Log) error{
		"an append to another group": func(l *Log) error { return await(l, Append{Group: 2, Entries: entries(2, 1, 1, 1, 9)}) },
		"a vote":                     func(l *Log) error { return await(l, Append{Group: 1, HardState: &HardState{Term: 2}, Early: true}) },
		"a checkpoint":               func(l *Log) error { return l.Checkpoint(1, at(1, 3), writeNothing) },
		"a new segment": func(l *Log) error {
			return await(l, Append{Group: 2, Entries: entries(2, 1, 1, 1, 4*small), Early: true})
		},
		"Close": (*Log).Close,
	} {
		for _, failure := range []error{nil, errInjected} {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					l, s := openSlow(t)
					appendEarly(t, l, 2, 9)
					appendEarly(t, l, 3, 9)
					s.slow.Store(false)
					done := make(chan error, 1)
					go func() { done <- work(l) }()
					synctest.Wait()
					if len(done) > 0 {
						t.Fatal("the work is done, want it to wait for the running fsync")
					}
					s.endSync(failure)
					if err := <-done; !errors.Is(err, failure) {
						t.Fatalf("the work returned %v, want %v", err, failure)
					}
					if last := s.lastAfterPowerLoss(t); failure == nil && last != 3 {
						t.Fatalf("a power failure leaves entry %d, want entry 3", last)
					}
				})
			})
		}
	}
}

func TestAFailedFsyncOfEarlyAppendsStopsTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := openSlow(t)
		appendEarly(t, l, 2, 9)
		s.endSync(errInjected)
		wantStopped(t, l, errInjected)
	})
}
