// Package pause notices that this process was paused: stopped by SIGSTOP or a hypervisor, or
// starved of the processor.
//
// A paused broker resumes with stale state. Meanwhile the other brokers may have elected new
// leaders and redelivered its clients' messages. So each pause begins a new epoch. Deliveries from
// an earlier epoch are held back until the group's leader confirms which client owns them.
package pause

import (
	"sync"
	"sync/atomic"
	"time"
)

// Threshold is the shortest pause that counts. It is shorter than the time that the other brokers
// need to elect a new leader.
const Threshold = 300 * time.Millisecond

// Detector counts pauses. It is safe for concurrent use. A nil Detector, for a standalone broker,
// detects none.
type Detector struct {
	now    func() time.Time
	began  time.Time
	seen   atomic.Int64  // when the process was last seen running, measured from the call of New
	epoch  atomic.Uint32 // number of pauses
	off    atomic.Bool   // see Suspend
	paused chan struct{} // signalled after each pause
	mu     sync.Mutex    // held while a pause is being counted
}

func New(now func() time.Time) *Detector {
	return &Detector{now: now, began: now(), paused: make(chan struct{}, 1)}
}

// Epoch returns the number of pauses so far. It costs a few atomic loads and one clock read, unless
// a pause has just ended.
func (d *Detector) Epoch() uint32 {
	if d == nil {
		return 0
	}
	if d.off.Load() {
		return d.epoch.Load()
	}
	if now := int64(d.now().Sub(d.began)); now-d.seen.Load() > int64(Threshold) {
		d.count(now)
	}
	return d.epoch.Load()
}

// count records a pause that has just ended. It counts the pause once, even if several goroutines
// notice it. It updates d.epoch before d.seen, so a goroutine that reads the new time also reads the
// new epoch.
func (d *Detector) count(now int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now-d.seen.Load() <= int64(Threshold) {
		return
	}
	d.Assume()
	d.seen.Store(now)
}

// Assume counts a pause that the clock may not show. Such pauses exist because the clock stops while
// a KVM virtual machine is paused, and while a computer is suspended.
func (d *Detector) Assume() {
	d.epoch.Add(1)
	select {
	case d.paused <- struct{}{}:
	default:
	}
}

// Suspend turns detection off until Resume. A standalone broker needs no detection, because no other
// broker can take over its work. Beat need not be called while detection is off.
func (d *Detector) Suspend() { d.off.Store(true) }

func (d *Detector) Resume() {
	d.seen.Store(int64(d.now().Sub(d.began)))
	d.off.Store(false)
}

// Beat records that the process is running. Call it at intervals much shorter than Threshold.
func (d *Detector) Beat() {
	// Read the clock only once, because a pause between two readings would go unnoticed.
	now := int64(d.now().Sub(d.began))
	d.count(now)
	d.seen.Store(now)
}

// Paused returns a channel that is signalled after each pause.
func (d *Detector) Paused() <-chan struct{} {
	if d == nil {
		return nil
	}
	return d.paused
}
