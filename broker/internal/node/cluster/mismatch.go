package cluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// mismatchDelay is how long a misconfigured broker waits before it stops, so that the other brokers
// can learn the reason.
const mismatchDelay = time.Second

// checkLayout compares this broker's numbers of replicas and groups with another broker's. Brokers
// that disagree on the number of replicas compute different raft ids and can't exchange raft
// messages. In that case this broker stops with an error, unless it gets a member list.
func (c *Cluster) checkLayout(name string, replicas, groups int) {
	own := c.Layout
	if replicas == 0 || (replicas == own.Replicas() && groups == own.Groups()) || own.Members().Version > 0 {
		return // From format level 1 on (Version > 0), the topology decides both numbers.
	}
	err := fmt.Errorf("broker %s has %d replicas of each queue in %d groups, but this broker has %d replicas in %d groups: give all brokers the same --copies and --groups",
		name, replicas, groups, own.Replicas(), own.Groups())
	if !c.firstMismatch(name) {
		return
	}
	isFatal := replicas != own.Replicas()
	c.Spawn(func() {
		// A late founder gets the member list meanwhile, if the numbers have only changed since the founding.
		if base.Sleep(c.Context, mismatchDelay) != nil || own.Members().Version > 0 {
			return
		}
		c.Logger.Error("another broker has different numbers of replicas or groups", "err", err)
		if isFatal {
			c.Broker.Fail(err)
		}
	})
}

// CheckFirstMembers compares the topology's first member list with the groups that this broker has opened by its
// flags. A founder that starts late may have groups that the cluster was founded without. The cluster would give
// those other voters, so the broker stores the list, and returns ErrDataLost to start again.
func (c *Cluster) CheckFirstMembers(m *topology.Members) error {
	own := c.Layout.Members()
	sameVoters := func(a, b topology.Placement) bool { return slices.Equal(a.Founders, b.Founders) }
	if own.Version > 0 || c.Alone() || slices.EqualFunc(own.Groups, m.Groups[:min(len(own.Groups), len(m.Groups))], sameVoters) {
		return nil
	}
	return c.rewrite(func() error {
		c.Logger.Warn("the cluster was founded with fewer groups than this broker's --groups", "given", c.Layout.Groups())
		return writeMembers(c.Data, m)
	})
}

// releases names the first release that read each format level.
var releases = [topology.LowestLevel + 1]string{"0.1.0", "0.2.0", "0.3.0-dev", "0.3.0", "0.4.0", "0.5.0", "0.6.0"}

// checkRelease detects a broker that can't read topology.LowestLevel. While the cluster is below that level, this
// broker stops with an error, so the operator learns that at the first upgraded broker. Later the old broker is
// shut out, and must not stop the others.
func (c *Cluster) checkRelease(name string, level uint64) {
	if level >= topology.LowestLevel || !c.firstMismatch(name) {
		return
	}
	if c.Broker.FormatLevel() >= topology.LowestLevel {
		c.Logger.Error("another broker runs an incompatible release: start it with this one", "broker", name, "release", releases[level])
		return
	}
	c.Broker.Fail(fmt.Errorf("broker %s runs release %s, which can't work in one cluster with this release: "+
		"upgrade all brokers to each release up to %s first, or stop all and start them with this release",
		name, releases[level], releases[topology.LowestLevel]))
}

// firstMismatch records that a peer's release or flags differ from this broker's. It returns true
// only for the first call since the peer connected.
func (c *Cluster) firstMismatch(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	reported := c.mu.mismatches[name]
	c.mu.mismatches[name] = true
	return !reported
}
