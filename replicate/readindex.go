package replicate

import (
	"encoding/binary"

	"go.etcd.io/raft/v3"
)

// ReadIndex asks the voters to confirm that this member leads (Ongaro, Consensus: Bridging Theory
// and Practice, 6.4). The caller identifies its requests by ascending numbers. ReadConfirmed returns
// a request's number once a majority has answered. A request costs one heartbeat and one response per
// member, but no entry and no write. If a request is lost, later heartbeats repeat it. ReadIndex does
// nothing on a member that does not lead.
//
// REQUIRES: this member has applied an entry of its current term.
func (n *Node) ReadIndex(number uint64) {
	if n.err != nil || n.raft.BasicStatus().RaftState != raft.StateLeader { // A follower's raft would forward the request.
		return
	}
	defer n.recoverRaft(&n.err)
	n.dirty, n.readAsked = true, number
	n.raft.ReadIndex(binary.BigEndian.AppendUint64(nil, number))
}

// repeatReadIndex repeats a pending request after a membership change. This is needed if the leader has
// become the only voter, because raft then never confirms the earlier requests.
func (n *Node) repeatReadIndex() {
	if n.readAsked > n.readConfirmed {
		n.ReadIndex(n.readAsked)
	}
}

// ReadConfirmed returns the number of the latest confirmed ReadIndex request. "Confirmed" means that
// this member is known to have been the leader when the request was made, and that it has applied
// everything that any leader had committed by then. A request may stay unconfirmed forever if it was
// made before this member last became leader.
func (n *Node) ReadConfirmed() uint64 {
	// readStates holds the requests that a majority has answered. Each has the commit index at the time of the
	// request (Index), and the request's number (RequestCtx).
	for len(n.readStates) > 0 && n.readStates[0].Index <= n.applied.Index {
		n.readConfirmed = max(n.readConfirmed, binary.BigEndian.Uint64(n.readStates[0].RequestCtx))
		n.readStates = n.readStates[1:]
	}
	return n.readConfirmed
}
