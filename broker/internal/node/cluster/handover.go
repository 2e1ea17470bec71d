package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// handoverTimeout is how long a planned stop waits for other brokers to take over as leaders.
	handoverTimeout = 2 * time.Second
	handoverPoll    = 5 * time.Millisecond
)

// HandOver transfers leadership of all groups that this broker leads, before a planned stop. It waits
// up to handoverTimeout for the new leaders, except in groups that have no possible successor.
func (c *Cluster) HandOver(ctx context.Context) {
	if c.Alone() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	for _, e := range c.elections.All() {
		e.loop.Call(func() {
			e.loop.Flush()
			e.elector.HandOver(e.loop.Now())
		})
	}
	for _, e := range c.elections.All() {
		for ctx.Err() == nil {
			handed := make(chan bool, 1)
			if !e.loop.Call(func() { handed <- e.elector.HandedOver() || !e.elector.HasSuccessors() }) || <-handed {
				break
			}
			timer := time.NewTimer(handoverPoll)
			<-timer.C
		}
	}
}

// UntilMinority returns a child of ctx that is canceled when one of the groups has no reachable
// majority. Such a group can't commit, so waiting for it is pointless.
func (c *Cluster) UntilMinority(ctx context.Context, groups ...entry.GroupID) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if c.Alone() {
		return ctx, cancel
	}
	c.Spawn(func() {
		_ = base.Await(ctx, c.NextChange, func() bool { return slices.ContainsFunc(groups, c.LacksMajority) })
		cancel()
	})
	return ctx, cancel
}

// LacksMajority reports whether a group has no reachable majority of voters.
func (c *Cluster) LacksMajority(g entry.GroupID) bool {
	living := c.Living()
	return g < entry.Volatile && !IsMajority(c.votersOf(g), func(name string) bool { return slices.Contains(living, name) })
}

// votersOf returns a group's voters. It uses raft's list if the local replica is a voter and will stay
// a voter. If not, it uses the layout, but omits joining brokers, because they have no vote yet.
func (c *Cluster) votersOf(g entry.GroupID) []string {
	if c.IsVoter(g) && c.KeepsReplica(g) && g < entry.Volatile {
		return *c.elections.Get(g).known.Load()
	}
	return slices.DeleteFunc(slices.Clone(c.Layout.BrokersOf(g)), c.Layout.joins)
}

// ReachesAllOf reports whether every broker with a replica of a group is reachable.
func (c *Cluster) ReachesAllOf(g entry.GroupID) bool {
	living := c.Living()
	return !slices.ContainsFunc(c.Layout.BrokersOf(g), func(name string) bool { return !slices.Contains(living, name) })
}
