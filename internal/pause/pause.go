// Package pause notices that this process was paused: stopped by SIGSTOP or a hypervisor, or
// starved of the processor.
//
// A broker that was paused goes on with what it had. Meanwhile the others may have elected
// leaders and redelivered its clients' messages. So each pause begins a new epoch, and what
// came in an earlier one is held back until the group's leader has said whose it is.
package pause

import (
	"sync"
	"sync/atomic"
	"time"
)

// Threshold is the shortest pause that counts: less than it takes the others to elect
// another leader.
const Threshold = 300 * time.Millisecond

// Detector counts pauses. Its methods may be called on any goroutine. A nil Detector, of a
// broker alone, notices none.
type Detector struct {
	now    func() time.Time
	began  time.Time
	seen   atomic.Int64  // when the process was last seen to run, as time since began
	epoch  atomic.Uint32 // how often it was paused
	off    atomic.Bool   // see Suspend
	paused chan struct{} // has a token after each pause
	mu     sync.Mutex    // held to count a pause
}

func New(now func() time.Time) *Detector {
	return &Detector{now: now, began: now(), paused: make(chan struct{}, 1)}
}

// Epoch is how often the process was paused until now. It costs two atomic loads and a look
// at the clock, unless there was a pause just now.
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

// count counts a pause that ended now, once, though several goroutines notice it. Whoever
// sees the new time sees the new epoch too.
func (d *Detector) count(now int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now-d.seen.Load() <= int64(Threshold) {
		return
	}
	d.Assume()
	d.seen.Store(now)
}

// Assume counts a pause that the clock may not show. The clock stands still with a paused virtual
// machine on KVM, and with a suspended computer.
func (d *Detector) Assume() {
	d.epoch.Add(1)
	select {
	case d.paused <- struct{}{}:
	default:
	}
}

// Suspend has pauses count for nothing until Resume: while a broker is alone nobody takes anything from it.
// Then there need be no Beat.
func (d *Detector) Suspend() { d.off.Store(true) }

func (d *Detector) Resume() {
	d.seen.Store(int64(d.now().Sub(d.began)))
	d.off.Store(false)
}

// Beat says that the process runs. It has to be called much more often than every
// Threshold.
func (d *Detector) Beat() {
	// The clock is read once: a pause between two readings would go unnoticed.
	now := int64(d.now().Sub(d.began))
	d.count(now)
	d.seen.Store(now)
}

// Paused has a token after each pause.
func (d *Detector) Paused() <-chan struct{} {
	if d == nil {
		return nil
	}
	return d.paused
}
