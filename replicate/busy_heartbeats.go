package replicate

import (
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// raft sends each mirror a heartbeat at every tick. Under a light load, those heartbeats and their responses are a
// tenth of all messages. But a mirror that acknowledges entries needs none: its acks renew the leader's lease, and
// the appends bring it the commit index. Once its acks stop, for any reason, the heartbeats resume within two
// ticks.

// isNeedlessHeartbeat reports whether m is a heartbeat for a voter that has acknowledged new entries since the
// previous tick. It records the voter's progress for the next one. A heartbeat with a context serves ReadIndex, and
// is always needed.
func (n *Node) isNeedlessHeartbeat(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgHeartbeat || len(m.GetContext()) > 0 || !n.config.PiggybackCommits {
		return false
	}
	p := n.progressOf(m.GetTo())
	before := n.heartbeatMatch[m.GetTo()]
	n.heartbeatMatch[m.GetTo()] = p.Match
	return p.Match > before && p.State == tracker.StateReplicate && !p.IsLearner && !p.IsPaused() && n.isInLease(m.GetTo())
}
