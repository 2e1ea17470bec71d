package queuegroup

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
)

// appliedIndex is the index of the last entry that this broker has applied. Other goroutines can
// wait for it to reach a given value.
type appliedIndex struct {
	index   atomic.Uint64
	waiters atomic.Int64 // the calls of AwaitApplied that wait; while there are none, set takes no lock
	changed sync.Cond
	ended   atomic.Bool // no more entries will be applied
}

func (a *appliedIndex) init(index uint64) {
	a.changed.L = new(sync.Mutex)
	a.index.Store(index)
}

func (a *appliedIndex) set(index uint64) {
	a.index.Store(index)
	if a.waiters.Load() > 0 {
		a.wake()
	}
}

func (a *appliedIndex) end() {
	a.ended.Store(true)
	a.wake()
}

func (a *appliedIndex) wake() {
	a.changed.L.Lock()
	a.changed.Broadcast()
	a.changed.L.Unlock()
}

// applyTimeout is how long a mirror may take to apply a message's entry after the leader has
// delivered the message. Normally that takes one round trip, so a longer delay indicates a fault.
const applyTimeout = 5 * time.Second

var errLagging = fmt.Errorf("%w: the mirror has not caught up", gateway.ErrBodyUnavailable)

// Applied returns the index of the last entry that this broker has applied. Safe from any goroutine.
func (g *Group) Applied() uint64 { return g.applied.index.Load() }

// AwaitApplied waits until the entry at the given index is applied locally. It fails after applyTimeout,
// except while a checkpoint is being received, which may take a long time. Safe from any goroutine.
func (g *Group) AwaitApplied(index uint64) error {
	a := &g.applied
	if a.index.Load() >= index {
		return nil
	}
	a.waiters.Add(1)
	defer a.waiters.Add(-1)
	// A sync.Cond has no timeout, so a timer sets this flag and wakes the loop below. a.changed.L guards the flag.
	late := false
	timer := time.AfterFunc(applyTimeout, func() {
		a.changed.L.Lock()
		late = true
		a.changed.Broadcast()
		a.changed.L.Unlock()
	})
	defer timer.Stop()
	a.changed.L.Lock()
	defer a.changed.L.Unlock()
	for a.index.Load() < index {
		if a.ended.Load() {
			return fmt.Errorf("%w: entry %d of group %d is not applied, and the group has stopped on this broker", errLagging, index, g.config.ID)
		}
		if late && g.config.Cluster != nil && g.config.Cluster.ReceivesCheckpoint(g.ID()) {
			late = false
			timer.Reset(applyTimeout)
		}
		if late {
			return fmt.Errorf("%w: entry %d of group %d", errLagging, index, g.config.ID)
		}
		a.changed.Wait()
	}
	return nil
}
