package cluster

import "github.com/mirrormq/mirrormq/internal/model/topology"

// announce records a broker's number of queue groups, and the highest format level that the broker
// can read.
func (p *peers) announce(name string, level uint64, groups int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if peer := p.mu.byName[name]; peer != nil {
		peer.level, peer.groups = level, groups
	}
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
	for _, name := range p.layout.Names() {
		if name != p.layout.self {
			level = min(level, p.mu.byName[name].level)
		}
	}
	return level
}
