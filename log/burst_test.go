package log

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

// burstyLog is a log in virtual time, whose fsync takes none.
type burstyLog struct {
	*Log
	t    *testing.T
	last map[entry.GroupID]uint64
}

func withBurstyLog(t *testing.T, policy Policy, f func(*testing.T, *burstyLog)) {
	synctest.Test(t, func(t *testing.T) {
		l, err := Open(memoryDir, Options{Files: memdisk.New(1).Mount(), Fsync: policy})
		testsupport.Must(t, err)
		defer mustClose(t, l)
		f(t, &burstyLog{l, t, make(map[entry.GroupID]uint64)})
	})
}

// burst pauses, and then appends an entry to each group, one after the other. It returns the fsyncs that they needed,
// and how long the last one waited.
func (b *burstyLog) burst(pause time.Duration, groups ...entry.GroupID) (fsyncs uint64, waited time.Duration) {
	<-time.After(pause)
	before := b.Stats().Fsyncs
	for k, g := range groups {
		b.last[g]++
		a := Append{Group: g, Entries: entries(g, 1, b.last[g], 1, 100)}
		if k < len(groups)-1 {
			b.Append(a)
			<-time.After(burstTime / 4)
			continue
		}
		began := time.Now()
		mustAppend(b.t, b.Log, a)
		waited = time.Since(began)
	}
	return b.Stats().Fsyncs - before, waited
}

func (b *burstyLog) getUsedTo(groups ...entry.GroupID) {
	for range 2 * burstWeight {
		b.burst(10*burstTime, groups...)
	}
}

func TestTheUsualBurstSharesOneFsync(t *testing.T) {
	withBurstyLog(t, Always, func(t *testing.T, l *burstyLog) {
		expect := func(what string, fsyncs uint64, wait time.Duration, groups ...entry.GroupID) {
			t.Helper()
			if gotFsyncs, gotWait := l.burst(10*burstTime, groups...); gotFsyncs != fsyncs || gotWait != wait {
				t.Errorf("%s: %d fsyncs and a wait of %v, want %d and %v", what, gotFsyncs, gotWait, fsyncs, wait)
			}
		}
		expect("the first burst", 3, 0, 1, 2, 3)
		l.getUsedTo(1, 2, 3)
		expect("a usual burst", 1, 0, 3, 1, 2)
		expect("a larger burst", 2, 0, 1, 2, 3, 4)
		expect("an append whose companions stay away", 1, burstTime, 1)
		l.getUsedTo(1)
		expect("a single append, once those are usual", 1, 0, 2)
	})
}

func TestAPublisherThatNeverPausesWaitsOnlyOnce(t *testing.T) {
	withBurstyLog(t, Always, func(t *testing.T, l *burstyLog) {
		l.getUsedTo(1, 2)
		_, sum := l.burst(10*burstTime, 1)
		for range 100 {
			_, waited := l.burst(burstPause/2, 1)
			sum += waited
		}
		if sum > burstTime {
			t.Errorf("its appends have waited for %v, want at most %v", sum, burstTime)
		}
	})
}

func TestNoAppendWaitsForABurstUnlessItNeedsAnFsync(t *testing.T) {
	withBurstyLog(t, Never, func(t *testing.T, l *burstyLog) {
		l.getUsedTo(1, 2, 3)
		if _, waited := l.burst(10*burstTime, 1); waited > 0 {
			t.Errorf("an append has waited for %v with the policy Never", waited)
		}
	})
}
