package overdue

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// holder is a connection with one delivery, which it never settles.
type holder struct {
	origin    time.Time
	stamp     Stamp
	timeout   time.Duration
	checks    atomic.Int32
	isOverdue chan struct{}
}

func (*holder) Now() time.Time                                  { return time.Now() }
func (*holder) AfterFunc(d time.Duration, f func()) func() bool { return time.AfterFunc(d, f).Stop }
func (*holder) Running() bool                                   { return true }
func (h *holder) Timeout(string) time.Duration                  { return h.timeout }
func (h *holder) OnOverdue()                                    { h.isOverdue <- struct{}{} }

func (h *holder) Ages() map[string]time.Duration {
	h.checks.Add(1)
	return map[string]time.Duration{"consumer": h.stamp.Age(time.Since(h.origin))}
}

func newHolder(timeout time.Duration) (*holder, *Timer[string]) {
	h, timer := &holder{origin: time.Now(), timeout: timeout, isOverdue: make(chan struct{}, 1)}, new(Timer[string])
	timer.Init(h)
	return h, timer
}

func TestATimeoutIsNeverEarlyAndAtMostTwoChecksLate(t *testing.T) {
	for _, timeout := range []time.Duration{70 * time.Millisecond, time.Minute, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			h, timer := newHolder(timeout)
			defer timer.Stop()
			timer.Watch(time.Hour)
			timer.Watch(timeout)
			<-h.isOverdue
			synctest.Wait()
			if took := time.Since(h.origin); took < timeout || took > timeout+2*checkInterval(timeout) {
				t.Errorf("the timeout of %v takes effect after %v", timeout, took)
			}
			if first, second := timer.Take(), timer.Take(); first["consumer"] != timeout || len(second) > 0 {
				t.Errorf("Take returns %v and then %v, want the consumer once", first, second)
			}
		})
	}
}

func TestTheChecksEndWhenNoTimeoutApplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, timer := newHolder(0)
		timer.CheckSoon()
		<-time.After(time.Hour)
		if n := h.checks.Load(); n != 1 || len(h.isOverdue) > 0 {
			t.Errorf("%d checks have found %v, want one that finds nothing", n, timer.Take())
		}
	})
}
