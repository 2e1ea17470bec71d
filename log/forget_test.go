package log

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func mustForget(t testing.TB, l *Log, g entry.GroupID) {
	t.Helper()
	if err := l.Forget(g); err != nil {
		t.Fatal(err)
	}
}

// wantForgotten checks that a group has only its term and vote left. The entries [1, upto] must be
// gone.
func wantForgotten(t testing.TB, l *Log, g entry.GroupID, promised HardState, upto uint64) {
	t.Helper()
	if first, last, ok := l.Bounds(g); ok || first != at(0, 0) || last != at(0, 0) || l.Floor(g) != at(0, 0) {
		t.Fatalf("group %d has the bounds %v…%v (ok: %v) and the floor %v, want nothing", g, first, last, ok, l.Floor(g))
	}
	if slices.Contains(l.Groups(), g) {
		t.Fatalf("the list of groups %v includes the forgotten group", l.Groups())
	}
	if _, _, err := l.OpenCheckpoint(g); !errors.Is(err, ErrNoCheckpoint) {
		t.Fatalf("OpenCheckpoint returned %v, want ErrNoCheckpoint", err)
	}
	if h, ok := l.HardState(g); !ok || h != promised {
		t.Fatalf("group %d: hard state %+v (%v), want %+v", g, h, ok, promised)
	}
	wantLive(t, l, g, 0, upto)
	for i := range upto + 1 {
		wantMissing(t, l, g, i)
	}
}

// old is a helper that creates group 1 with every kind of data: a checkpoint at index 6 of term 2, a
// commit index, and entries that a conflicting append has discarded. Entries from Append and entries
// from Refill lie on both sides of the checkpoint.
func old(t testing.TB, l *Log) {
	t.Helper()
	mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 1, 4, 300), HardState: &HardState{Term: 2, Vote: 7, Commit: 2}})
	mustRefill(t, l, 1, some(1, 2, 300, 3, 5, 20)...)
	mustCheckpoint(t, l, 1, 2, 6, "old")
	fill(t, l, 1, 2, 7, 4, 300)
	fill(t, l, 1, 3, 9, 2, 300)
	mustAppend(t, l, Append{Group: 1, HardState: &HardState{Term: 3, Vote: 7, Commit: 9}})
}

func wantOld(t testing.TB, l *Log) {
	t.Helper()
	wantLast(t, l, 1, 3, 10)
	wantCheckpoint(t, l, 1, 2, 6, "old")
	wantLive(t, l, 1, 0, 20, 1, 2, 3, 5, 7, 8, 9, 10)
	for i, term := range map[uint64]uint64{1: 1, 2: 1, 3: 2, 5: 2, 7: 2, 8: 2, 9: 3, 10: 3, 20: 2} {
		wantEntry(t, l, 1, term, i, 300)
	}
	if h, _ := l.HardState(1); h.Term != 3 || h.Vote != 7 {
		t.Fatalf("the hard state is %+v, want term 3 and vote 7", h)
	}
}

// again is a helper that calls the callback in three situations: now, after reopening the log, and
// after compaction has dropped all old segments.
func again(t *testing.T, l *Log, o Options, check func(*Log)) {
	t.Helper()
	for range 3 {
		check(l)
		mustClose(t, l)
		if report, err := Verify(l.dir); err != nil || len(report.Damaged) > 0 {
			t.Fatalf("Verify = %+v, %v, want no damage", report, err)
		}
		l = mustOpen(t, l.dir, o)
		check(l)
		churn(t, l, 2)
	}
	mustClose(t, l)
}

var promisedByOld = HardState{Term: 3, Vote: 7}

func TestForgetKeepsOnlyTermAndVote(t *testing.T) {
	for _, rewritten := range []bool{false, true} {
		t.Run(fmt.Sprint("rewritten by compaction: ", rewritten), func(t *testing.T) {
			o := Options{SlackBytes: small}
			l := mustOpen(t, t.TempDir(), o)
			old(t, l)
			if rewritten {
				churn(t, l, 2)
				wantOld(t, l)
			}
			fill(t, l, 3, 1, 1, 3, 300)
			before := l.Stats()
			mustForget(t, l, 1)
			after := l.Stats()
			if freed := 9 * framed(headerSize+300); before.LiveBytes-after.LiveBytes != freed || before.Entries-after.Entries != 9 {
				t.Fatalf("stats before %+v, after %+v, want 9 entries freed", before, after)
			}
			mustForget(t, l, 1)
			again(t, l, o, func(l *Log) {
				t.Helper()
				wantForgotten(t, l, 1, promisedByOld, 30)
				wantLast(t, l, 3, 1, 3)
			})
		})
	}
}

func TestForgettingFreesTheDisk(t *testing.T) {
	l := mustOpen(t, t.TempDir(), Options{SlackBytes: 2 * small})
	fill(t, l, 1, 1, 1, 200, 900)
	mustCheckpoint(t, l, 1, 1, 150, "state")
	full := l.Stats()
	mustForget(t, l, 1)
	for l.Stats().DiskBytes > full.DiskBytes/4 { // Compaction runs even without appends.
		runtime.Gosched()
		if err := l.Err(); err != nil {
			t.Fatal(err)
		}
	}
	if paths, _ := listCheckpoints(files.OS, l.dir); len(paths) != 1 || !isTombstone(paths[0]) {
		t.Fatalf("the checkpoint files are %v, want only the one from Forget", paths)
	}
}

// The records from before Forget have the same indexes and terms as the new records, or have higher
// indexes.
func TestAGroupCanBeReusedAfterForget(t *testing.T) {
	for name, c := range map[string]struct {
		begin func(*testing.T, *Log)
		live  []uint64
		last  uint64
		at    entry.Position
	}{
		"with entries": {func(t *testing.T, l *Log) {
			mustAppend(t, l, Append{Group: 1, Entries: entries(1, 2, 1, 3, 40), HardState: &HardState{Term: 3, Vote: 7, Commit: 3}})
		}, []uint64{1, 2, 3}, 3, at(0, 0)},
		"with entries and a checkpoint": {func(t *testing.T, l *Log) {
			fill(t, l, 1, 2, 1, 8, 40)
			mustCheckpoint(t, l, 1, 2, 6, "new")
			l.ReleaseExcept(1, func(i uint64) bool { return i == 4 })
		}, []uint64{4, 7, 8}, 8, at(2, 6)},
		"with the same checkpoint": {func(t *testing.T, l *Log) {
			mustRefill(t, l, 1, some(1, 2, 40, 2, 5)...)
			mustCheckpoint(t, l, 1, 2, 6, "new")
		}, []uint64{2, 5}, 6, at(2, 6)},
		"with an earlier checkpoint": {func(t *testing.T, l *Log) {
			mustRefill(t, l, 1, some(1, 2, 40, 2)...)
			mustCheckpoint(t, l, 1, 2, 4, "new")
			fill(t, l, 1, 2, 5, 1, 40)
		}, []uint64{2, 5}, 5, at(2, 4)},
	} {
		t.Run(name, func(t *testing.T) {
			o := Options{SlackBytes: small}
			l := mustOpen(t, t.TempDir(), o)
			old(t, l)
			mustForget(t, l, 1)
			c.begin(t, l)
			again(t, l, o, func(l *Log) {
				t.Helper()
				if !slices.Contains(l.Groups(), 1) {
					t.Fatal("Groups does not list group 1")
				}
				wantLast(t, l, 1, 2, c.last)
				l.ReleaseExcept(1, func(i uint64) bool { return slices.Contains(c.live, i) })
				wantLive(t, l, 1, 0, 30, c.live...)
				for i := range uint64(30) {
					if slices.Contains(c.live, i) {
						wantEntry(t, l, 1, 2, i, 40)
					} else {
						wantMissing(t, l, 1, i)
					}
				}
				if c.at == at(0, 0) {
					if _, _, err := l.OpenCheckpoint(1); !errors.Is(err, ErrNoCheckpoint) {
						t.Fatalf("OpenCheckpoint returned %v, want ErrNoCheckpoint", err)
					}
				} else {
					wantCheckpoint(t, l, 1, c.at.Term, c.at.Index, "new")
				}
			})
		})
	}
}

// Forget must override all earlier data, whatever state a crash leaves on the disk.
func TestForgetIsAtomicAcrossCrashes(t *testing.T) {
	t.Parallel()
	l, f := openFaulty(t, t.TempDir(), Options{SlackBytes: small})
	random := newRandom(t, 1)
	type crash struct {
		dir       string
		forgotten bool // Forget had returned before the crash
	}
	var crashed []crash
	done := false
	look := func(string, string) error {
		for k := range 4 {
			c := crash{filepath.Join(t.TempDir(), "crash"), done}
			crashed = append(crashed, c)
			if k > 0 {
				f.losePower(t, c.dir, random)
			} else {
				f.kill(t, c.dir)
			}
		}
		return nil
	}
	old(t, l)
	older := checkpoint{group: 1, at: at(1, 1), path: filepath.Join(l.dir, checkpointsName, checkpointName(1, at(1, 1)))}
	out, err := older.begin(l.files, writeNothing)
	if err == nil {
		err = older.rename(l.files, out) // This simulates an older checkpoint whose removal failed.
	}
	if err != nil {
		t.Fatal(err)
	}
	f.hook(look)
	mustForget(t, l, 1)
	f.mu.Lock() // The hook runs under this lock.
	done = true
	f.mu.Unlock()
	fill(t, l, 3, 1, 1, 2, 30)
	f.hook(nil)
	mustClose(t, l)
	whole := 0
	for k, c := range crashed {
		t.Run(fmt.Sprint("crash ", k), func(t *testing.T) {
			l := mustOpen(t, c.dir, Options{SlackBytes: small})
			if _, _, ok := l.Bounds(1); ok && !c.forgotten {
				whole++
				wantOld(t, l)
				mustForget(t, l, 1)
			}
			again(t, l, Options{SlackBytes: small}, func(l *Log) {
				t.Helper()
				wantForgotten(t, l, 1, promisedByOld, 30)
			})
		})
	}
	if whole == 0 || whole == len(crashed) {
		t.Fatalf("%d of %d crashes left the group intact, want some but not all", whole, len(crashed))
	}
}

// A power failure may undo the removal of a checkpoint, even after later writes.
func TestOpenIgnoresACheckpointFromBeforeForget(t *testing.T) {
	l := mustOpen(t, t.TempDir(), Options{SlackBytes: small})
	removed := map[string][]byte{}
	keep := func() {
		paths, err := listCheckpoints(files.OS, l.dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range paths {
			removed[path] = mustRead(t, path)
		}
	}
	old(t, l)
	keep()
	mustForget(t, l, 1)
	keep()
	mustCheckpoint(t, l, 1, 2, 3, "new")
	churn(t, l, 2) // No record from before Forget is left.
	fill(t, l, 1, 2, 4, 1, 30)
	mustCheckpoint(t, l, 1, 2, 4, "newer")
	mustClose(t, l)
	for path, b := range removed {
		mustWrite(t, path, b)
	}
	l = mustOpen(t, l.dir, Options{})
	wantCheckpoint(t, l, 1, 2, 4, "newer")
	wantLast(t, l, 1, 2, 4)
}

// No record is appended between the two calls of Forget.
func TestASecondForgetDiscardsTheNewCheckpoint(t *testing.T) {
	l, f := openFaulty(t, t.TempDir(), Options{})
	fill(t, l, 1, 1, 1, 3, 30)
	mustForget(t, l, 1)
	mustCheckpoint(t, l, 1, 5, 50, "installed")
	f.hook(func(step, _ string) error {
		if step == "remove" {
			return errInjected
		}
		return nil
	})
	if err := l.Forget(1); !errors.Is(err, errInjected) {
		t.Fatalf("Forget = %v, want the injected error", err)
	}
	if _, _, ok := l.Bounds(1); ok {
		t.Fatal("the forgotten group still exists")
	}
	f.hook(nil)
	left := t.TempDir()
	copyTree(t, l.dir, left)
	if paths, _ := listCheckpoints(files.OS, left); len(paths) != 2 {
		t.Fatalf("the checkpoint files are %v, want two", paths)
	}
	mustForget(t, l, 1)
	if paths, _ := listCheckpoints(files.OS, l.dir); len(paths) != 1 {
		t.Fatalf("the checkpoint files are %v, want one", paths)
	}
	mustClose(t, l)
	for _, dir := range []string{l.dir, left} {
		l := mustOpen(t, dir, Options{})
		if _, _, ok := l.Bounds(1); ok {
			t.Fatal("the forgotten group has come back")
		}
	}
}

// The write of a commit index is deferred to the next batch, which may belong to another group.
func TestADeferredCommitIsNotWrittenAfterForget(t *testing.T) {
	l, f := openFaulty(t, t.TempDir(), Options{})
	mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 1, 9, 30), HardState: &HardState{Term: 1, Vote: 2, Commit: 1}})
	mustAppend(t, l, Append{Group: 1, HardState: &HardState{Term: 1, Vote: 2, Commit: 9}})
	meanwhile := 0
	f.hook(func(step, path string) error {
		if step == "rename" {
			meanwhile++
			l.Append(Append{Group: 2, Entries: entries(2, 1, 1, 1, 30)})
		}
		return nil
	})
	mustForget(t, l, 1)
	f.hook(nil)
	fill(t, l, 2, 1, 2, 1, 30)
	for range 3 {
		wantForgotten(t, l, 1, HardState{Term: 1, Vote: 2}, 9)
		mustClose(t, l)
		l = mustOpen(t, l.dir, Options{})
	}
	if meanwhile != 1 {
		t.Fatalf("%d appends ran during Forget, want 1", meanwhile)
	}
}

func TestForgetHandlesNearlyEmptyGroups(t *testing.T) {
	for name, c := range map[string]struct {
		make  func(*testing.T, *Log)
		files int
	}{
		"nothing": {func(*testing.T, *Log) {}, 0},
		"a vote": {func(t *testing.T, l *Log) {
			mustAppend(t, l, Append{Group: 1, HardState: &HardState{Term: 4, Vote: 2}})
		}, 1},
		"refilled entries": {func(t *testing.T, l *Log) { mustRefill(t, l, 1, some(1, 1, 30, 5)...) }, 1},
		"pending appends": {func(_ *testing.T, l *Log) {
			l.Append(Append{Group: 1, Entries: entries(1, 1, 1, 5, 30)})
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			l := mustOpen(t, t.TempDir(), Options{})
			c.make(t, l)
			promised, _ := l.HardState(1)
			mustForget(t, l, 1)
			if paths, _ := listCheckpoints(files.OS, l.dir); len(paths) != c.files {
				t.Fatalf("the checkpoint files are %v, want %d", paths, c.files)
			}
			for range 3 {
				if h, _ := l.HardState(1); h != promised || len(l.Groups()) > 0 {
					t.Fatalf("hard state %+v, groups %v, want only the term and vote, and no groups", h, l.Groups())
				}
				wantMissing(t, l, 1, 1, 5)
				mustClose(t, l)
				l = mustOpen(t, l.dir, Options{})
			}
		})
	}
}

func TestAFailedForgetChangesNothing(t *testing.T) {
	l, f := openFaulty(t, t.TempDir(), Options{})
	old(t, l)
	for _, fail := range []string{"store", "sync", "rename"} {
		f.hook(func(step, path string) error {
			if step == fail && filepath.Base(filepath.Dir(path)) == checkpointsName {
				return errInjected
			}
			return nil
		})
		if err := l.Forget(1); !errors.Is(err, errInjected) || l.Err() != nil {
			t.Fatalf("%s: Forget = %v, Err = %v, want the injected error and nil", fail, err, l.Err())
		}
		wantOld(t, l)
		if h, _ := l.HardState(1); h.Commit != 9 {
			t.Fatalf("the hard state is %+v, want commit 9", h)
		}
	}
	f.hook(nil)
	mustClose(t, l)
	l = mustOpen(t, l.dir, Options{})
	wantOld(t, l)
	mustForget(t, l, 1)
	wantForgotten(t, l, 1, promisedByOld, 30)
}

// Only the next Open can find out whether the group is forgotten.
func TestForgetStopsTheLogIfItsOutcomeIsUnknown(t *testing.T) {
	l, f := openFaulty(t, t.TempDir(), Options{})
	fill(t, l, 1, 1, 1, 3, 9)
	f.hook(func(step, path string) error {
		if step == "syncdir" && filepath.Base(path) == checkpointsName {
			return errInjected
		}
		return nil
	})
	if err := l.Forget(1); !errors.Is(err, errInjected) {
		t.Fatalf("Forget = %v, want the injected error", err)
	}
	wantStopped(t, l, errInjected)
	if err := l.Forget(1); !errors.Is(err, errInjected) {
		t.Fatalf("a second Forget = %v, want the injected error", err)
	}
}

func TestForgetFailsAfterClose(t *testing.T) {
	l := mustOpen(t, t.TempDir(), Options{})
	fill(t, l, 1, 1, 1, 3, 9)
	mustClose(t, l)
	if err := l.Forget(1); !errors.Is(err, ErrClosed) {
		t.Fatalf("Forget = %v, want ErrClosed", err)
	}
}

// A tombstone is the checkpoint that Forget writes. Open can't skip a damaged tombstone, because the
// old records would come back.
func TestOpenRefusesADamagedTombstone(t *testing.T) {
	t.Parallel()
	from := t.TempDir()
	l := mustOpen(t, from, Options{})
	fill(t, l, 1, 1, 1, 3, 30)
	mustForget(t, l, 1)
	mustClose(t, l)
	path := filepath.Join(checkpointsName, checkpointName(1, at(0, 0)))
	whole := mustRead(t, filepath.Join(from, path))
	for k := range whole {
		for name, b := range map[string][]byte{"flipped": slices.Clone(whole), "cut off": whole[:k]} {
			if name == "flipped" {
				b[k] ^= 1
			}
			dir := t.TempDir()
			copyTree(t, from, dir)
			mustWrite(t, filepath.Join(dir, path), b)
			if damaged := wantDamage(t, dir); damaged.File != filepath.Join(dir, path) {
				t.Fatalf("with byte %d %s, Open reports %v, want damage in the checkpoint file", k, name, damaged)
			}
		}
	}
}

func TestForgetDuringConcurrentReadsAndWrites(t *testing.T) {
	l := mustOpen(t, t.TempDir(), Options{SegmentBytes: 64 << 10, SlackBytes: small})
	mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 1, 2000, 24)})
	mustCheckpoint(t, l, 1, 1, 1000, "state")
	var readers sync.WaitGroup
	begun, stop := make(chan struct{}, 5), make(chan struct{})
	read := func(fn func() error) {
		readers.Go(func() {
			for n := 0; ; n++ {
				if err := fn(); err != nil && !errors.Is(err, ErrNotFound) && !errors.Is(err, ErrNoCheckpoint) {
					t.Errorf("a concurrent call returned %v, want nil, ErrNotFound or ErrNoCheckpoint", err)
				}
				if n == 0 {
					begun <- struct{}{}
				}
				select {
				case <-stop:
					return
				default:
				}
			}
		})
	}
	read(func() error { return l.ReadRange(1, 1, 2000, func(Entry) error { return nil }) })
	read(func() error { _, err := l.Read(1, 1500, nil); return err })
	read(func() error {
		l.LiveEntries(1, 0, 2000, func(uint64) bool { return true })
		l.ReleaseExcept(1, func(uint64) bool { return true })
		return nil
	})
	read(func() error {
		_, r, err := l.OpenCheckpoint(1)
		if err == nil {
			_, err = io.Copy(io.Discard, r)
			err = errors.Join(err, r.Close())
		}
		return err
	})
	next := uint64(1)
	read(func() error {
		next++
		return await(l, Append{Group: 2, Entries: entries(2, 1, next-1, 1, 300)})
	})
	for range cap(begun) {
		<-begun
	}
	mustForget(t, l, 1)
	close(stop)
	readers.Wait()
	fill(t, l, 1, 1, 1, 2, 30)
	wantLive(t, l, 1, 0, 2000, 1, 2)
	if err := l.Err(); err != nil {
		t.Fatal(err)
	}
}

func TestDescribeSkipsAForgottenGroup(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{})
	fill(t, l, 7, 1, 1, 3, 30)
	fill(t, l, 2, 1, 1, 3, 30)
	mustForget(t, l, 7)
	mustClose(t, l)
	if g, err := Describe(dir); err != nil || g.Group != 2 {
		t.Fatalf("Describe = %+v, %v, want group 2", g, err)
	}
}

// forget forgets a random group once all its writes are done.
func (p *player) forget() {
	id := entry.GroupID(p.random.IntN(3))
	p.transfers[id] = nil
	next := p.done.group(id).life
	next = newLife(next.ordinal+1, next.top)
	p.locked(func() { p.pending = append(p.pending, write{group: id, forget: next}) })
	err := p.log.Forget(id)
	if err != nil && !p.mayFail {
		p.t.Fatal(err)
	}
	if p.log.Err() != nil {
		return // The next Open shows the outcome.
	}
	_, _, there := p.log.Bounds(id)
	p.locked(func() {
		if !there { // Forget took effect. Any error from it means only that an old checkpoint was not removed.
			p.done.apply(p.pending[0])
		} else if err == nil {
			p.t.Errorf("group %d still exists after Forget", id)
		}
		p.pending = nil
	})
	if d := p.done.differs(p.log); d != "" {
		p.t.Fatalf("the log differs from the model: %s", d)
	}
	p.forgotten++
}
