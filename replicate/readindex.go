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
	n.dirty, n.reads.asked = true, number
	n.raft.ReadIndex(binary.BigEndian.AppendUint64(nil, number))
}

// ReadConfirmed returns the number of the latest confirmed ReadIndex request. "Confirmed" means that
// this member is known to have been the leader when the request was made, and that it has applied
// everything that any leader had committed by then. A request may stay unconfirmed forever if it was
// made before this member last became leader.
func (n *Node) ReadConfirmed() uint64 { return n.reads.confirmedAt(n.applied.Index) }

// readRequests tracks the numbered requests of ReadIndex.
type readRequests struct {
	asked, confirmed uint64 // the numbers of the newest request, and of the newest confirmed one
	// answered holds the requests that a majority has answered, but whose entries are not applied yet. Each has the
	// commit index at the time of the request (Index), and the request's number (RequestCtx).
	answered []raft.ReadState
}

// pending returns the number of the newest request, and whether that request is still unconfirmed.
func (r *readRequests) pending() (number uint64, isPending bool) {
	return r.asked, r.asked > r.confirmed
}

// confirmedAt returns the number of the newest request that is confirmed once the log is applied up to an index.
func (r *readRequests) confirmedAt(applied uint64) uint64 {
	for len(r.answered) > 0 && r.answered[0].Index <= applied {
		r.confirmed = max(r.confirmed, binary.BigEndian.Uint64(r.answered[0].RequestCtx))
		r.answered = r.answered[1:]
	}
	return r.confirmed
}
