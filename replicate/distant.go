package replicate

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// A distant member is a learner behind a connection with low bandwidth and high latency, here called its line.
// No commit waits for such a member, so its leader saves work and bytes:
//
//   - Its messages go out once a tick, with the entries in large pieces.
//   - Entries wait while the line is full. A full line would drop the message, and raft would then send all
//     unacknowledged entries again.
//   - A probe, the append with which raft searches for the end of the member's log, is sent without its entries. raft
//     repeats a probe many times before the first answer arrives, so the entries would cross the line each time.
//   - The leader retains only as much log for a distant member as for an unreachable one.

// distantPiece bounds the size of one message to a distant member. A larger entry is sent alone.
const distantPiece = 256 << 10

// DistantMembers holds back a leader's messages to its distant members. Only the Node's owner may use it.
type DistantMembers struct {
	view    *view
	hasRoom func(id uint64) bool // Config.HasRoom
	members []*distantMember
}

// Distant returns the part of the Node that serves distant members.
func (n *Node) Distant() *DistantMembers { return &n.outbox.distant }

// distantMember holds the messages that wait for one distant member. raft's limits for messages in flight bound them.
type distantMember struct {
	id        uint64
	heartbeat *raftpb.Message
	append    *messageBox // the header of the waiting append, with the position before its entries; or nil
	entries   []*raftpb.Entry
	skipsTo   uint64 // see SkipLog
}

// Set names the distant members. REQUIRES: Config.HasRoom is set, unless there are none.
func (s *DistantMembers) Set(ids []uint64) {
	s.members = slices.DeleteFunc(s.members, func(d *distantMember) bool { return !slices.Contains(ids, d.id) })
	for _, id := range ids {
		if !s.Has(id) {
			s.members = append(s.members, &distantMember{id: id})
		}
	}
}

// Has reports whether Set has named a member.
func (s *DistantMembers) Has(id uint64) bool { return s.find(id) != nil }

// SkipLog makes this leader bring a distant member up to date with a snapshot, although the log may still have the
// entries. The snapshot needs less of the member's disk if most of their messages are gone.
func (s *DistantMembers) SkipLog(id uint64) {
	if d := s.find(id); d != nil && s.view.role == Leader {
		d.skipsTo = s.view.applied.Index
	}
}

// awaitsSnapshot reports whether SkipLog still withholds the entries from a member whose log matches up to an index.
func (d *distantMember) awaitsSnapshot(match uint64) bool { return d != nil && match < d.skipsTo }

func (s *DistantMembers) find(id uint64) *distantMember {
	for _, d := range s.members {
		if d.id == id {
			return d
		}
	}
	return nil
}

// hold keeps the appends and heartbeats for distant members. It returns the other messages, in the same slice.
func (s *DistantMembers) hold(messages []*raftpb.Message) []*raftpb.Message {
	if len(s.members) == 0 {
		return messages
	}
	return slices.DeleteFunc(messages, func(m *raftpb.Message) bool {
		d := s.find(m.GetTo())
		return d != nil && d.take(m)
	})
}

// take keeps a heartbeat or an append for the next tick, and returns false for any other message. A heartbeat
// replaces the waiting heartbeat. An append extends the waiting append if it continues it, and otherwise replaces
// it.
func (d *distantMember) take(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		d.heartbeat = m
	case raftpb.MsgApp:
		if !d.isFollowedBy(m) {
			d.append = &messageBox{kind: raftpb.MsgApp, to: d.id, from: m.GetFrom(), term: m.GetTerm(), logTerm: m.GetLogTerm(), index: m.GetIndex()}
			d.entries = nil
		}
		d.append.commit = m.GetCommit()
		d.entries = append(d.entries, m.GetEntries()...)
	default:
		return false
	}
	return true
}

// isFollowedBy reports whether m begins where the waiting append ends, in the same term.
func (d *distantMember) isFollowedBy(m *raftpb.Message) bool {
	return d.append != nil && d.append.term == m.GetTerm() && d.append.index+uint64(len(d.entries)) == m.GetIndex()
}

// send sends the waiting messages, as far as each line has room. It is called at each tick.
func (s *DistantMembers) send(transport Transport) {
	for _, d := range s.members {
		if s.view.role != Leader {
			*d = distantMember{id: d.id}
			continue
		}
		// While raft probes the member, the append goes without its entries.
		if !s.view.isReplicating(d.id) {
			d.entries = nil
		}
		if d.skipsTo > 0 {
			s.view.raft.WithProgress(d.withholdEntries)
		}
		// An append without entries is small, so it goes out even if the line is full.
		for d.append != nil && (len(d.entries) == 0 || s.hasRoom(d.id)) {
			transport.Send([]*raftpb.Message{d.nextPiece()})
		}
		if d.heartbeat != nil {
			transport.Send([]*raftpb.Message{d.heartbeat})
			d.heartbeat = nil
		}
	}
}

// withholdEntries takes a member's progress. It drops the waiting entries until the snapshot of SkipLog has arrived.
func (d *distantMember) withholdEntries(id uint64, _ raft.ProgressType, p tracker.Progress) {
	switch {
	case id != d.id:
	case d.awaitsSnapshot(p.Match):
		d.entries = nil
	default:
		d.skipsTo = 0
	}
}

// nextPiece removes and returns the first part of the waiting append.
func (d *distantMember) nextPiece() *raftpb.Message {
	a := d.append
	m := a.message()
	// The function take (not the method) returns the first entries that fit into distantPiece, and at least one.
	m.Entries, _ = take(func(i uint64) *raftpb.Entry { return d.entries[i] }, 0, uint64(len(d.entries)), distantPiece)
	d.entries = slices.Delete(d.entries, 0, len(m.Entries))
	d.append = nil
	if len(d.entries) > 0 {
		// m points into the old header, so the remaining entries need a new one.
		last := m.Entries[len(m.Entries)-1]
		d.append = &messageBox{kind: a.kind, to: a.to, from: a.from, term: a.term, logTerm: last.GetTerm(), index: last.GetIndex(), commit: a.commit}
	}
	return m
}
