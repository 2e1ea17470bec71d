package cluster

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// announce records a broker's number of queue groups, and the highest format level that the broker
// can read. It reports whether the level is news.
func (p *peers) announce(name string, level uint64, groups int) (isNews bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if peer := p.mu.byName[name]; peer != nil {
		isNews = peer.level != level
		peer.level, peer.groups = level, groups
	}
	return isNews
}

// mostGroups returns the highest number of queue groups that any trusted broker has. The numbers can
// differ because each broker follows its own flags until the topology has a member list.
func (p *peers) mostGroups() (groups int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, peer := range p.mu.byName {
		if peer.state == peerTrusted {
			groups = max(groups, peer.groups)
		}
	}
	return groups
}

// FormatLevel returns the highest format level that all brokers can read. It returns 0 while any
// broker is unreachable, because that broker may come back running another release.
func (c *Cluster) FormatLevel() uint64 {
	p := c.peers
	p.mu.Lock()
	defer p.mu.Unlock()
	level := uint64(topology.FormatLevel)
	for _, name := range p.layout.BothSites() {
		if name != p.layout.self {
			level = min(level, p.mu.byName[name].level)
		}
	}
	return level
}

// AwaitReleases waits until a majority of the brokers, and every reachable one, has announced a release that reads
// topology.LowestLevel. It returns the other brokers. They get startTimeout to connect, because one of them may run
// an older release, which the level would shut out. checkRelease then stops this broker.
func (c *Cluster) AwaitReleases(ctx context.Context) (absent []string, err error) {
	unknown := func() []string {
		return c.peers.names(func(p *peer, self bool) bool { return !self && p.level < topology.LowestLevel })
	}
	brief, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	_ = base.Await(brief, c.NextChange, func() bool { return len(unknown()) == 0 })
	_ = base.Await(ctx, c.NextChange, func() bool {
		absent = unknown()
		return !slices.ContainsFunc(absent, c.Trusted) && !c.LacksMajority(entry.Topology)
	})
	return absent, context.Cause(ctx)
}
