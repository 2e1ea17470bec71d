package replicate

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// promise is the position at which an earlier log of this member ended: see Config.Promised. Other members may rely on
// the entries that this member has acknowledged up to there.
type promise struct {
	view *view
	end  entry.Position
}

// isLacking reports whether the log is still behind the promise.
func (p *promise) isLacking() bool { return p.view.storage.terms.end().Compare(p.end) < 0 }

// isBrokenBy reports whether a message must be dropped while the log is behind the promise. That applies
// to a vote request from a candidate behind the promise, because that candidate may lack entries that this
// member has acknowledged. It also applies to a heartbeat whose commit index is beyond the log's end, which the
// Node would take for proof of lost data. A leader of an earlier term is left to raft, whose response makes it step down.
func (p *promise) isBrokenBy(m *raftpb.Message) bool {
	if !p.isLacking() {
		return false
	}
	switch m.GetType() {
	case raftpb.MsgVote, raftpb.MsgPreVote:
		return entry.Position{Term: m.GetLogTerm(), Index: m.GetIndex()}.Compare(p.end) < 0
	case raftpb.MsgHeartbeat:
		return m.GetTerm() >= p.view.hardState.Term && m.GetCommit() > p.view.storage.terms.last
	}
	return false
}

// ReplaysPromised reports whether the applied position is still behind Config.Promised. Until that
// position catches up, Members returns an old configuration, in which this member may even be the only
// voter.
func (n *Node) ReplaysPromised() bool { return n.applied.Compare(n.promise.end) < 0 }
