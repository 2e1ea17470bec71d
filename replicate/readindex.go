package replicate

import (
	"encoding/binary"

	"go.etcd.io/raft/v3"
)

// ReadIndex asks the voters to confirm that this member leads (Ongaro, Consensus: Bridging Theory
// and Practice, 6.4). The caller identifies its requests by ascending numbers. ReadConfirmed returns
// a request's number once a majority has answered. A request costs one heartbeat and one response per
// member, but no entry and no write; later heartbeats repeat a request that was lost. ReadIndex does
// nothing on a member that does not lead.
//
// REQUIRES: this member has applied an entry of its term.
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

// ReadConfirmed returns the highest number of a confirmed ReadIndex request: this member is known to
// have led when that request was made. Everything that any leader had committed by then is applied
// on this member. A request made before this member last became leader may never be confirmed.
func (n *Node) ReadConfirmed() uint64 {
	for len(n.readStates) > 0 && n.readStates[0].Index <= n.applied.Index {
		n.readConfirmed = max(n.readConfirmed, binary.BigEndian.Uint64(n.readStates[0].RequestCtx))
		n.readStates = n.readStates[1:]
	}
	return n.readConfirmed
}
