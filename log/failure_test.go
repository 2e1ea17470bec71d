package log

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var errInjected = errors.New("injected")

// wantStopped checks that a log has stopped permanently with an error.
func wantStopped(t *testing.T, l *Log, want error) {
	t.Helper()
	<-l.Failed()
	if !errors.Is(l.Err(), want) {
		t.Fatalf("the log stopped with %v, want %v", l.Err(), want)
	}
	for range 2 {
		if err := await(l, Append{Group: 1, Entries: entries(1, 1, 3, 1, 9)}); !errors.Is(err, want) {
			t.Fatalf("a later append returned %v, want the error that stopped the log", err)
		}
	}
	if err := l.Checkpoint(1, at(1, 1), writeNothing); !errors.Is(err, want) {
		t.Fatalf("a later checkpoint returned %v, want the error that stopped the log", err)
	}
	wantEntry(t, l, 1, 1, 1, 9) // written entries can still be read
	if err := l.Close(); !errors.Is(err, want) {
		t.Fatalf("Close returned %v, want the error that stopped the log", err)
	}
}

// If a write succeeded after a failed write, the log would have a hole.
func TestAFailedWriteIsFinal(t *testing.T) {
	l, f := openFaulty(t, t.TempDir(), Options{})
	fill(t, l, 1, 1, 1, 1, 9)
	fail := true
	f.hook(func(step, _ string) error {
		if step == "write" && fail {
			fail = false // Later writes would succeed.
			return errInjected
		}
		return nil
	})
	if err := await(l, Append{Group: 1, Entries: entries(1, 1, 2, 1, 9)}); !errors.Is(err, errInjected) {
		t.Fatalf("the append returned %v, want the injected error", err)
	}
	wantStopped(t, l, errInjected)
	l = mustOpen(t, l.dir, Options{})
	wantLast(t, l, 1, 1, 1)
}

// After a failed fsync the kernel marks the pages clean, so the next fsync succeeds without writing them.
func TestAFailedFsyncIsFinalAndNeverRetried(t *testing.T) {
	l, f := openFaulty(t, t.TempDir(), Options{})
	fill(t, l, 1, 1, 1, 1, 9)
	syncs := 0
	f.hook(func(step, path string) error {
		if step == "sync" && strings.Contains(path, segmentsName) {
			if syncs++; syncs == 1 {
				return errInjected
			}
		}
		return nil
	})
	if err := await(l, Append{Group: 1, Entries: entries(1, 1, 2, 1, 9)}); !errors.Is(err, errInjected) {
		t.Fatalf("the append returned %v, want the injected error", err)
	}
	wantStopped(t, l, errInjected)
	if syncs != 1 {
		t.Fatalf("%d fsyncs after the failed one, want none", syncs-1)
	}
}

func TestAppendsThatWouldLeaveAHoleStopTheLog(t *testing.T) {
	for name, list := range map[string][]Entry{
		"entry past the end":    entries(1, 1, 5, 1, 9),
		"entry below the floor": entries(1, 1, 2, 1, 9),
		"index zero":            entries(1, 1, 0, 1, 9),
		"skipped index":         append(entries(1, 1, 4, 1, 9), entries(1, 1, 6, 1, 9)...),
		"repeated index":        append(entries(1, 1, 4, 2, 9), entries(1, 1, 4, 1, 9)...),
		"a group's second":      entries(2, 1, 2, 1, 9),
	} {
		t.Run(name, func(t *testing.T) {
			l := mustOpen(t, t.TempDir(), Options{})
			fill(t, l, 1, 1, 1, 3, 9)
			mustCheckpoint(t, l, 1, 1, 2, "")
			g := list[0]
			id := Append{Group: 1, Entries: list}
			if name == "a group's second" {
				id.Group = 2
			}
			if err := await(l, id); !errors.Is(err, errInvalidAppend) {
				t.Fatalf("the append that begins with entry %v returned %v, want ErrInvalidAppend", g, err)
			}
			if err := l.Close(); !errors.Is(err, errInvalidAppend) {
				t.Fatalf("Close = %v, want ErrInvalidAppend", err)
			}
		})
	}
}

func TestReadsDoNotWaitForAnFsync(t *testing.T) {
	l, f := openFaulty(t, t.TempDir(), Options{})
	fill(t, l, 1, 1, 1, 1, 9)
	syncing, release := make(chan struct{}), make(chan struct{})
	f.hook(func(step, _ string) error {
		if step == "sync" {
			close(syncing)
			<-release
		}
		return nil
	})
	defer f.hook(nil)
	done := make(chan error, 1)
	l.Append(Append{Group: 1, Entries: entries(1, 1, 2, 1, 9), Done: func(err error) { done <- err }})
	<-syncing
	wantEntry(t, l, 1, 1, 1, 9)
	wantEntry(t, l, 1, 1, 2, 9) // written, not yet durable
	wantLast(t, l, 1, 1, 2)
	select {
	case err := <-done:
		t.Fatalf("the append was done before its fsync: %v", err)
	default:
	}
	close(release)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func TestManyAppendsShareOneFsync(t *testing.T) {
	l, f := openFaulty(t, t.TempDir(), Options{})
	mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 1, 1, 9)})
	syncing, release := make(chan struct{}), make(chan struct{})
	var first sync.Once
	var order []int
	f.hook(func(step, _ string) error {
		if step == "sync" {
			first.Do(func() {
				close(syncing)
				<-release
			})
		}
		return nil
	})
	var wg sync.WaitGroup
	before := l.Stats().Fsyncs
	for k := range 100 {
		wg.Add(1)
		g := Append{Group: 1, Entries: entries(1, 1, uint64(k+2), 1, 9), Done: func(err error) {
			order = append(order, k)
			if err != nil {
				t.Error(err)
			}
			wg.Done()
		}}
		l.Append(g)
		if k == 0 {
			<-syncing // the first append's fsync is in progress
		}
	}
	close(release)
	wg.Wait()
	if n := l.Stats().Fsyncs - before; n != 2 {
		t.Fatalf("%d fsyncs, want 2: one for the first append and one for the other 99", n)
	}
	for k := range order {
		if order[k] != k {
			t.Fatalf("the appends were done in the order %v, want ascending", order)
		}
	}
}

func TestASlowWriteIsObserved(t *testing.T) {
	const delay = 20 * time.Millisecond
	var slowest time.Duration
	l, f := openFaulty(t, t.TempDir(), Options{ObserveWrite: func(write time.Duration, _ int) { slowest = max(slowest, write) }})
	f.hook(func(step, _ string) error {
		if step == "write" {
			<-time.After(delay) // This is the fault.
		}
		return nil
	})
	fill(t, l, 1, 1, 1, 1, 9)
	mustClose(t, l)
	if slowest < delay {
		t.Errorf("the slowest write took %v, want at least %v", slowest, delay)
	}
}

func TestPendingReportsWhenTheDiskStalled(t *testing.T) {
	l, f := openFaulty(t, t.TempDir(), Options{})
	fill(t, l, 1, 1, 1, 1, 9)
	syncing, release := make(chan struct{}), make(chan struct{})
	f.hook(func(step, _ string) error {
		if step == "sync" {
			syncing <- struct{}{}
			<-release
		}
		return nil
	})
	var wg sync.WaitGroup
	before := time.Now()
	for k := range uint64(2) {
		wg.Add(1)
		l.Append(Append{Group: 1, Entries: entries(1, 1, 2+k, 1, 9), Done: func(error) { wg.Done() }})
		if k == 0 {
			<-syncing
		}
	}
	after := time.Now()
	first, _, ok := l.Pending()
	if !ok || first.Before(before) || first.After(after) {
		t.Fatalf("Pending reports work since %v (ok: %v), want a time between %v and %v", first, ok, before, after)
	}
	release <- struct{}{}
	<-syncing // the second append's fsync
	if second, _, ok := l.Pending(); !ok || second.Before(after) {
		t.Fatalf("Pending reports work since %v (ok: %v), want no earlier than %v", second, ok, after)
	}
	close(release)
	wg.Wait()
	f.hook(nil)
	mustClose(t, l)
	if since, _, ok := l.Pending(); ok {
		t.Fatalf("Pending reports work since %v, want none", since)
	}
}

func TestTheQueueTracksTheWritersLastProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, began := newQueue(1<<20, 100), time.Now()
		want := func(seconds int, slowest time.Duration) {
			t.Helper()
			since, slow, ok := q.pending()
			if ok != (seconds >= 0) || (ok && (since.Sub(began) != time.Duration(seconds)*time.Second || slow != slowest)) {
				t.Fatalf("work is pending since %v (ok: %v) and the longest stall is %v, want pending since second %d and a longest stall of %v", since.Sub(began), ok, slow, seconds, slowest)
			}
		}
		push := func() {
			q.push(Append{}, false)
			<-time.After(time.Second)
		}
		want(-1, 0)
		push() // at second 0
		push()
		want(0, 0)
		items, _ := q.take(nil)
		want(0, 0)
		push() // at second 2
		q.finished(1, 0)
		want(3, maxSlowest) // The writer's progress resets the stall time.
		<-time.After(100 * time.Millisecond)
		q.finished(1, 0)
		_, _ = q.take(items[:0])
		q.finished(0, 0)
		q.finished(1, 0)
		want(-1, 0)
	})
}

// Heavy load makes a disk slow. The queue remembers the longest recent stall for a while, so that
// such slowness is tolerated.
func TestTheQueueRemembersHowSlowTheDiskWas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue(1<<20, 100)
		write := func(took time.Duration) {
			q.push(Append{}, false)
			q.take(nil)
			<-time.After(took)
			q.finished(1, 0)
		}
		slowest := func() time.Duration {
			q.mu.Lock()
			defer q.mu.Unlock()
			return q.mu.slowest
		}
		write(200 * time.Millisecond)
		write(10 * time.Millisecond)
		if got := slowest(); got < 190*time.Millisecond || got > 200*time.Millisecond {
			t.Errorf("the longest remembered stall is %v after stalls of 200 and 10 ms, want 190 to 200 ms", got)
		}
		for range 2000 {
			write(10 * time.Millisecond)
		}
		if got := slowest(); got > 50*time.Millisecond {
			t.Errorf("the longest remembered stall is %v after 20 s of 10 ms stalls, want at most 50 ms", got)
		}
		write(time.Minute)
		if got := slowest(); got != maxSlowest {
			t.Errorf("the longest remembered stall is %v after a stall of a minute, want maxSlowest", got)
		}
	})
}

func TestAHugeAppendNeitherBlocksOthersNorCountsAsAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = batchBytes + leastWriteRate
		q := newQueue(size/2, 100)
		q.push(Append{}, false)
		q.push(Append{Entries: []Entry{{Payload: make([]byte, size)}}}, false)
		q.push(Append{}, false)
		q.take(nil)
		q.expect(size)
		began := time.Now()
		<-time.After(time.Second - time.Millisecond)
		if _, _, isStalled := q.pending(); isStalled {
			t.Error("the huge batch counts as a stall within its time")
		}
		<-time.After(time.Second)
		if since, _, isStalled := q.pending(); !isStalled || since.Sub(began) != time.Second {
			t.Errorf("got the stall %t from %v on, want one from 1s on", isStalled, since.Sub(began))
		}
	})
}

func TestAppendBlocksWhileTheQueueIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue(100, 3)
		size := headerSize + 9
		one := Append{Entries: entries(1, 1, 1, 1, 9)}
		for range 2 {
			q.push(one, false)
		}
		var pushed [3]bool
		for k := range pushed {
			go func() { pushed[k] = q.push(one, false) }()
		}
		synctest.Wait()
		if n := len(q.mu.waiting); n != 2 && n != 3 {
			t.Fatalf("%d appends are queued, want 2 or 3", n)
		}
		items, _ := q.take(nil)
		n := len(items)
		synctest.Wait()
		if len(q.mu.waiting) != 0 {
			t.Fatal("the queue accepted more appends; an append should still count towards the limit after the writer has taken it")
		}
		q.finished(n, n*size)
		synctest.Wait()
		if len(q.mu.waiting) == 0 {
			t.Fatal("push is still blocked although there is space")
		}
		q.close()
		synctest.Wait()
		if q.push(one, false) {
			t.Fatal("a closed queue accepted an append")
		}
		huge := newQueue(100, 3)
		if !huge.push(Append{Entries: entries(1, 1, 1, 1, 1000)}, false) {
			t.Fatal("the empty queue refused an oversized append")
		}
	})
}

func TestAClosedLogReturnsErrClosed(t *testing.T) {
	l := mustOpen(t, t.TempDir(), Options{})
	fill(t, l, 1, 1, 1, 1, 9)
	mustClose(t, l)
	mustClose(t, l)
	if err := await(l, Append{Group: 1, Entries: entries(1, 1, 2, 1, 9)}); !errors.Is(err, ErrClosed) {
		t.Fatalf("the append returned %v, want ErrClosed", err)
	}
	if err := l.Checkpoint(1, at(1, 7), writeNothing); !errors.Is(err, ErrClosed) {
		t.Fatalf("Checkpoint beyond the last entry = %v, want ErrClosed", err)
	}
	if err := l.Checkpoint(1, at(1, 1), writeNothing); !errors.Is(err, ErrClosed) {
		t.Fatalf("Checkpoint at the last entry = %v, want ErrClosed", err)
	}
	if _, err := l.Read(1, 1, nil); !errors.Is(err, ErrClosed) {
		t.Fatalf("Read returned %v, want ErrClosed", err)
	}
	l.Release(1, 1)
}

func TestPolicies(t *testing.T) {
	for _, policy := range []Policy{Always, Interval, Never} {
		t.Run(fmt.Sprint(policy), func(t *testing.T) {
			dir := t.TempDir()
			l, f := openFaulty(t, dir, Options{Fsync: policy, FsyncInterval: time.Millisecond})
			synced := make(chan struct{}, 100)
			f.hook(func(step, _ string) error {
				if step == "sync" {
					synced <- struct{}{}
				}
				return nil
			})
			mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 1, 1, 9)})
			switch policy {
			case Always:
				if len(synced) != 1 {
					t.Fatal("the append was done before its fsync")
				}
			case Interval:
				<-synced // The fsync comes after the interval, even without another append.
			case Never:
				if len(synced) != 0 {
					t.Fatal("the log synced an append under the policy Never")
				}
			}
			for len(synced) > 0 {
				<-synced
			}
			// A vote is durable under every fsync policy.
			mustAppend(t, l, Append{Group: 1, HardState: &HardState{Term: 2, Vote: 3}})
			if len(synced) == 0 {
				t.Fatal("a vote was not synced")
			}
			mustClose(t, l)
			l = mustOpen(t, dir, Options{})
			wantLast(t, l, 1, 1, 1)
		})
	}
}

func TestCompactionStopsTheLogAtDamage(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{SlackBytes: 4 * small})
	fill(t, l, 1, 1, 1, 1, 9)
	first := segmentFiles(t, dir)[0]
	b := mustRead(t, first)
	b[len(bytes.TrimRight(b, "\x00"))-1] ^= 1 // Damage entry 1, which is live.
	mustWrite(t, first, b)
	for i := uint64(2); l.Err() == nil && i < 1000; i += 5 {
		if await(l, Append{Group: 1, Entries: entries(1, 1, i, 5, 1000)}) != nil {
			break
		}
		for k := range uint64(5) {
			l.Release(1, i+k)
		}
		if l.Checkpoint(1, at(1, i+4), writeNothing) != nil {
			break
		}
	}
	<-l.Failed()
	var damaged *DamagedError
	if !errors.As(l.Err(), &damaged) || damaged.File != first {
		t.Fatalf("the log stopped with %v, want damage in the first segment", l.Err())
	}
	if err := l.Close(); !errors.Is(err, ErrDamaged) {
		t.Fatalf("Close = %v, want ErrDamaged", err)
	}
}
