package broker

import (
	"bytes"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// simConfirm is a confirm that a publisher received.
type simConfirm struct {
	content string
	queues  int
	group   entry.GroupID
	quorum  replicate.Quorum
	by      *simProcess
}

// The method "early" reports whether the confirm's ack quorum can be met before the entry is
// committed.
func (c *simConfirm) early(s *simulation) bool {
	quorums := c.by.broker.metadata.AckQuorums()
	return quorums.Disks(c.quorum) < quorums.Disks(replicate.QuorumMajority)
}

// confirmed records a confirm and checks the guarantee of its quorum: see the table in
// docs/operating/clusters.md.
func (m *simModel) confirmed(c *simConfirm) {
	m.confirms = append(m.confirms, c)
	if committed := m.enqueued[c.content]; committed != c.queues {
		// The queues of one publish may be in two groups by now, and each group commits its part by itself.
		if (committed > 0 && m.s.plan.rehomes == 0) || !c.early(m.s) {
			m.s.fatalf("%s is confirmed but is in %d queues, want %d", c.content, committed, c.queues)
		}
	}
	disks, want := m.disks(c), c.by.broker.metadata.AckQuorums().Disks(c.quorum)
	if disks < want && !(c.early(m.s) && m.replaced(c)) {
		m.s.fatalf("message %s is confirmed with a quorum of %d disks, but only %d disks have it", c.content, want, disks)
	}
}

// replaced reports whether a new leader was elected after the leader that confirmed the message.
// The new leader's first entry may overwrite the confirmed entry, even before the new leader starts
// to serve the group.
func (m *simModel) replaced(c *simConfirm) bool {
	_, term := c.by.broker.gateways.Get(c.group).Known()
	return term < m.groups[c.group].elected
}

// disks returns the number of disks that have a message.
func (m *simModel) disks(c *simConfirm) (n int) {
	at, committed := m.where[c.content]
	if !committed {
		at.group = c.group
	}
	for _, b := range m.s.brokers {
		l := simLogOf(b.disk.durable, at.group)
		if (!committed && l.contains(c.content)) ||
			(committed && (at.index <= l.floor.Index || l.has(entry.Position{Term: m.groups[at.group].log[at.index-1].term, Index: at.index}))) {
			n++
		}
	}
	return n
}

// recentEntries is how many entries at the end of a log are searched for uncommitted messages.
const recentEntries = 256

// contains reports whether a message is among the newest entries.
func (l *simLog) contains(content string) bool {
	for _, e := range l.entries[max(0, len(l.entries)-recentEntries):] {
		if bytes.Contains(e.Payload, []byte(content+" ")) {
			return true
		}
	}
	return false
}

// The method "kept" checks that every confirmed message was enqueued, unless the message's quorum
// allows it to be lost. A message must never be lost while the broker that confirmed it keeps running,
// because that broker's gateway still holds the message. With a quorum below the majority, a message
// may be lost only if too few brokers took part in an election.
func (m *simModel) kept() {
	unclean := m.s.counts.unclean
	for _, b := range m.s.brokers {
		_, _, n := b.process.broker.cluster.Promotions.Recent()
		unclean += int(n)
	}
	for _, c := range m.confirms {
		if m.enqueued[c.content] == c.queues {
			continue
		}
		m.s.counts.forgotten++
		m.s.tell("%s was confirmed with quorum %d and is lost", c.content, c.quorum)
		if !c.early(m.s) || !c.by.dead || (c.quorum != replicate.QuorumLeader && unclean == 0) {
			m.s.fatalf("%s was confirmed with a quorum of %d disks and is lost (%d unclean promotions, its broker is dead: %v)",
				c.content, c.by.broker.metadata.AckQuorums().Disks(c.quorum), unclean, c.by.dead)
		}
	}
}
