package peers

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// applyTimeout is how long a topology change waits for the other living brokers to apply it. A
// client may declare a queue at one broker and immediately publish to it at another. The wait is
// bounded so that one unhealthy broker can't block all declares.
const applyTimeout = time.Second

// AppliedIndexes owns each broker's announced progress: its startup phase, and two indexes in the topology's log. The
// broker has applied the entries up to its applied index. If a queue changed groups at or before the flushed index, the
// broker has no publish in flight to the queue's former group. The methods wait until the brokers have reached a given
// index.
type AppliedIndexes struct {
	layout *placement.Layout
	peers  *Table
	lanes  *lanes.Lanes
	isLate func(name string) bool // see health.Monitor.IsLate

	mu      sync.Mutex
	changed sync.Cond
	byName  map[string]uint64 // each broker's applied index
	phases  map[string]Phase  // the startup phase that each peer has announced since it last connected
	flushed map[string]uint64 // each broker's flushed index
	// overdue holds, for each broker, the index of the last wait that timed out. AwaitApplied skips a broker whose
	// applied index is still below that index.
	overdue map[string]uint64
}

// NewAppliedIndexes returns an AppliedIndexes in which every broker is at index 0.
func NewAppliedIndexes(layout *placement.Layout, peers *Table, lanes *lanes.Lanes, isLate func(name string) bool) *AppliedIndexes {
	a := &AppliedIndexes{
		layout: layout, peers: peers, lanes: lanes, isLate: isLate,
		byName: make(map[string]uint64), phases: make(map[string]Phase), flushed: make(map[string]uint64),
	}
	a.changed.L = &a.mu
	return a
}

// Set records a broker's announcement.
func (a *AppliedIndexes) Set(name string, index, flushed uint64, phase Phase) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.byName[name], a.flushed[name], a.phases[name] = index, flushed, phase
	a.changed.Broadcast()
}

// PeerDown forgets a broker's phase. It wakes the waiting goroutines, so that they check again which
// brokers are alive.
func (a *AppliedIndexes) PeerDown(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.phases, name)
	a.changed.Broadcast()
}

// Recheck wakes the waiting goroutines, because a broker may have become late.
func (a *AppliedIndexes) Recheck() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.changed.Broadcast()
}

// Newest returns this broker's applied index, and the highest one that a living broker has announced.
func (a *AppliedIndexes) Newest() (own, newest uint64) {
	living := a.peers.Living()
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, name := range living {
		newest = max(newest, a.byName[name])
	}
	return a.byName[a.layout.Self()], newest
}

// await waits until every broker returned by the callback has reached the index in the given map,
// which is a.byName or a.flushed. It returns false if ctx ends or applyTimeout passes first.
func (a *AppliedIndexes) await(ctx context.Context, reached map[string]uint64, index uint64, living func() []string) bool {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	return a.waitUntil(ctx, func() bool { return !isBehind(reached, index, living()) })
}

// waitUntil calls the callback after each change, with mu held, until the callback returns true.
// waitUntil returns false if ctx ends first.
func (a *AppliedIndexes) waitUntil(ctx context.Context, done func() bool) bool {
	defer context.AfterFunc(ctx, func() {
		a.mu.Lock()
		a.changed.Broadcast()
		a.mu.Unlock()
	})()
	a.mu.Lock()
	defer a.mu.Unlock()
	for !done() {
		if ctx.Err() != nil {
			return false
		}
		a.changed.Wait()
	}
	return true
}

// isBehind reports whether any of the brokers has not reached index yet. REQUIRES: mu held.
func isBehind(reached map[string]uint64, index uint64, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return reached[name] < index })
}

// Announce sends this broker's applied index, flushed index and startup phase to the other trusted brokers. No other
// broker may get the message, because a broker with an empty log takes it as proof that the sender has accepted its
// data directory (see cluster.Founding).
func (a *AppliedIndexes) Announce(index, flushed uint64, phase Phase) {
	a.Set(a.layout.Self(), index, flushed, phase)
	for _, name := range a.peers.LivingOthers() {
		a.lanes.Tell(name, peermsg.Applied{
			Index: index, Flushed: flushed, Phase: uint64(phase), FormatLevel: topology.FormatLevel, Replicas: a.layout.Replicas(), Groups: a.layout.Groups(),
		})
	}
}

// AwaitApplied waits for at most applyTimeout, until all living brokers have applied the topology's entry with
// the given index. It doesn't wait for a broker that reports itself as late. A frozen broker reports nothing, and would
// delay every change by that time. So after one timeout, later waits skip that broker until it has applied the entry
// that it missed.
func (a *AppliedIndexes) AwaitApplied(ctx context.Context, index uint64) {
	a.awaitPunctual(ctx, index, a.peers.Living)
}

// awaitPunctual implements AwaitApplied. A broker is punctual unless it is late, or still lacks the entry that
// a.overdue names for it. The function waits only for the punctual brokers.
func (a *AppliedIndexes) awaitPunctual(ctx context.Context, index uint64, living func() []string) {
	punctual := func() []string {
		return slices.DeleteFunc(slices.Clone(living()), func(name string) bool {
			return a.isLate(name) || a.byName[name] < a.overdue[name]
		})
	}
	if a.await(ctx, a.byName, index, punctual) || ctx.Err() != nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	// The wait has timed out. Record its index for all awaited brokers. That has no effect on those that have
	// reached it. The others are skipped from now on, also by the waits that are under way.
	for _, name := range punctual() {
		base.Put(&a.overdue, name, index)
	}
	a.changed.Broadcast()
}

// AwaitFlushed waits until all brokers have completed the publishes that they routed before the
// topology's entry with the given index. It returns false after applyTimeout. It also waits for
// unreachable brokers, because they may have such publishes in flight.
func (a *AppliedIndexes) AwaitFlushed(ctx context.Context, index uint64) bool {
	return a.await(ctx, a.flushed, index, a.publishing)
}

// AwaitLivingFlushed is like AwaitFlushed, but does not wait for unreachable or stalled brokers.
func (a *AppliedIndexes) AwaitLivingFlushed(ctx context.Context, index uint64) {
	a.await(ctx, a.flushed, index, a.peers.Working)
}

// publishing returns the brokers whose clients may publish: all members, removed brokers that are still connected, and
// standbys that still serve. A switch of sites makes the former site's brokers standbys, but each serves its clients
// until it has learned of that, and has stopped. No wait covers a removed broker or a standby that is partitioned: the
// queue's old group refuses its late publishes. REQUIRES: mu held.
func (a *AppliedIndexes) publishing() []string {
	names := slices.Clone(a.layout.Names())
	for _, name := range a.peers.Serving() {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	for _, name := range a.layout.Standbys() {
		if a.phases[name] == PhaseServes && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// Unflushed returns the brokers for which AwaitFlushed would wait.
func (a *AppliedIndexes) Unflushed(index uint64) []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.DeleteFunc(a.publishing(), func(name string) bool { return a.flushed[name] >= index })
}

// HasApplied reports whether a broker has announced that it has applied the topology's entry with the given index.
func (a *AppliedIndexes) HasApplied(name string, index uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.byName[name] >= index
}
