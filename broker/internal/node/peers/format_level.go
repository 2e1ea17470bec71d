package peers

import "github.com/mirrormq/mirrormq/internal/model/topology"

// SetLevel records a broker's number of queue groups, and the highest format level that the broker can read. It
// reports whether the level differs from the recorded one.
func (t *Table) SetLevel(name string, level uint64, groups int) (isNews bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if peer := t.mu.byName[name]; peer != nil {
		isNews = peer.level != level
		peer.level, peer.groups = level, groups
	}
	return isNews
}

// MostGroups returns the highest number of queue groups that any trusted broker has. The numbers can
// differ because each broker follows its own flags until the topology has a member list.
func (t *Table) MostGroups() (groups int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, peer := range t.mu.byName {
		if peer.state == peerTrusted {
			groups = max(groups, peer.groups)
		}
	}
	return groups
}

// FormatLevel returns the highest format level that all brokers can read. It returns 0 while any
// broker is unreachable or kept out, because that broker's data may come back with another release.
func (t *Table) FormatLevel() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	level := uint64(topology.FormatLevel)
	for _, name := range t.layout.BothSites() {
		if name != t.layout.Self() {
			level = min(level, t.mu.byName[name].memberLevel())
		}
	}
	return level
}

// BelowFormatLevel returns the other brokers for which FormatLevel waits.
func (t *Table) BelowFormatLevel() (names []string) {
	for _, name := range t.layout.BothSites() {
		if name != t.layout.Self() && t.LevelOf(name) < topology.FormatLevel {
			names = append(names, name)
		}
	}
	return names
}

// LevelOf returns the highest format level that another broker reads, or 0 if it is unreachable or kept out.
func (t *Table) LevelOf(name string) uint64 {
	p := t.get(name)
	return p.memberLevel()
}

// memberLevel returns 0 unless the peer takes part. A wiped broker announces a level too, but doesn't speak for the
// member whose name it has.
func (p *peer) memberLevel() uint64 {
	if p.state != peerTrusted {
		return 0
	}
	return p.level
}

// BelowLowestLevel returns the other brokers that have not announced that they read topology.LowestLevel, the
// lowest format level that this release works with.
func (t *Table) BelowLowestLevel() []string {
	return t.names(func(p *peer, self bool) bool { return !self && p.level < topology.LowestLevel })
}
