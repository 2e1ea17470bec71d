package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// applyTimeout is how long a topology change waits for the other living brokers to apply it. A
// client may declare a queue at one broker and immediately publish to it at another. The wait is
// bounded so that one unhealthy broker can't block all declares.
const applyTimeout = time.Second

// appliedIndexes tracks each broker's applied index in the topology's log.
type appliedIndexes struct {
	mu      sync.Mutex
	changed sync.Cond
	byName  map[string]uint64
	phases  map[string]Phase // the phase that each peer has announced since it last connected
	// flushed holds, for each broker, an index in the topology's log. If a queue changed groups at or
	// before that index, the broker has no publish in flight to the queue's former group.
	flushed map[string]uint64
	// overdue holds the index for which a change has waited in vain, by broker.
	overdue map[string]uint64
}

func newAppliedIndexes() *appliedIndexes {
	a := &appliedIndexes{byName: make(map[string]uint64), phases: make(map[string]Phase), flushed: make(map[string]uint64)}
	a.changed.L = &a.mu
	return a
}

func (a *appliedIndexes) set(name string, index, flushed uint64, phase Phase) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.byName[name], a.flushed[name], a.phases[name] = index, flushed, phase
	a.changed.Broadcast()
}

// peerLost forgets a broker's phase. It wakes the waiting goroutines, so that they check again which
// brokers are alive.
func (a *appliedIndexes) peerLost(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.phases, name)
	a.changed.Broadcast()
}

// await waits until every broker returned by the callback has reached the index in the given map,
// which is a.byName or a.flushed. It returns false if ctx ends or applyTimeout passes first.
func (a *appliedIndexes) await(ctx context.Context, in map[string]uint64, index uint64, living func() []string) bool {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	return a.waitUntil(ctx, func() bool { return !isBehind(in, index, living()) })
}

// waitUntil calls the callback after each change, with mu held, until the callback returns true.
// waitUntil returns false if ctx ends first.
func (a *appliedIndexes) waitUntil(ctx context.Context, done func() bool) bool {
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
func isBehind(in map[string]uint64, index uint64, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return in[name] < index })
}

// AnnounceApplied sends this broker's applied index, flushed index and startup phase to all other
// brokers. See appliedIndexes. Only trusted brokers may get it, because founding relies on that (acceptance.go).
func (c *Cluster) AnnounceApplied(index, flushed uint64, phase Phase) {
	c.applied.set(c.Layout.self, index, flushed, phase)
	for _, name := range c.others() {
		c.SendTo(name, gateway.ToGateway, gateway.NewApplied(gateway.Applied{
			Index: index, Flushed: flushed, Phase: uint64(phase), FormatLevel: topology.FormatLevel, Replicas: c.Layout.Replicas(), Groups: c.Layout.Groups(),
		}))
	}
}

// AwaitApplied waits until all living brokers have applied the topology's entry with the given
// index. It waits for at most applyTimeout, and not for a broker that still lacks an entry after such a wait.
func (c *Cluster) AwaitApplied(ctx context.Context, index uint64) {
	c.applied.awaitPunctual(ctx, index, c.Living)
}

func (a *appliedIndexes) awaitPunctual(ctx context.Context, index uint64, living func() []string) {
	punctual := func() []string {
		return slices.DeleteFunc(slices.Clone(living()), func(name string) bool { return a.byName[name] < a.overdue[name] })
	}
	if a.await(ctx, a.byName, index, punctual) || ctx.Err() != nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, name := range punctual() {
		base.Put(&a.overdue, name, index)
	}
	a.changed.Broadcast()
}

// AwaitFlushed waits until all brokers have completed the publishes that they routed before the
// topology's entry with the given index. It returns false after applyTimeout. It also waits for
// unreachable brokers, because they may have such publishes in flight.
func (c *Cluster) AwaitFlushed(ctx context.Context, index uint64) bool {
	return c.applied.await(ctx, c.applied.flushed, index, c.publishing)
}

// AwaitLivingFlushed is like AwaitFlushed, but does not wait for unreachable brokers.
func (c *Cluster) AwaitLivingFlushed(ctx context.Context, index uint64) {
	c.applied.await(ctx, c.applied.flushed, index, c.Living)
}

// publishing returns the brokers whose clients may publish: all members, and removed brokers that
// are still connected.
func (c *Cluster) publishing() []string {
	names := slices.Clone(c.Layout.Names())
	for _, name := range c.Serving() {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// FlushedEverywhere is like AwaitFlushed but does not wait.
func (c *Cluster) FlushedEverywhere(index uint64) bool {
	names := c.publishing()
	c.applied.mu.Lock()
	defer c.applied.mu.Unlock()
	return !isBehind(c.applied.flushed, index, names)
}

// HasApplied reports whether a broker has announced that it has applied the topology's entry with the given index.
func (c *Cluster) HasApplied(name string, index uint64) bool {
	c.applied.mu.Lock()
	defer c.applied.mu.Unlock()
	return c.applied.byName[name] >= index
}
