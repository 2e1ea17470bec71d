package replicate

import (
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// raft sends each mirror a heartbeat at every tick. Under a light load, those heartbeats and their responses are a
// tenth of all messages. But a mirror that acknowledges entries needs none: its acks renew the leader's lease, and
// the appends bring it the commit index. Once its acks stop, for any reason, the heartbeats resume within two
// ticks.

// busyHeartbeats drops the heartbeats for mirrors that acknowledge entries.
type busyHeartbeats struct {
	view     *view
	contacts *contacts
	enabled  bool              // Config.PiggybackCommits
	match    map[uint64]uint64 // the index that each mirror had acknowledged at the last tick
}

// isNeedless reports whether m is a heartbeat for a voter that has acknowledged new entries since the
// previous tick. It records the voter's progress for the next one. A heartbeat with a context serves ReadIndex, and
// is always needed.
func (h *busyHeartbeats) isNeedless(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgHeartbeat || len(m.GetContext()) > 0 || !h.enabled {
		return false
	}
	p := h.view.progressOf(m.GetTo())
	before := h.match[m.GetTo()]
	h.match[m.GetTo()] = p.Match
	return p.Match > before && p.State == tracker.StateReplicate && !p.IsLearner && !p.IsPaused() && h.contacts.isInLease(m.GetTo())
}
