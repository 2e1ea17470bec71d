package replicate

import "go.etcd.io/raft/v3/raftpb"

// ack identifies a response to an append: the leader, the term and the acknowledged index.
type ack struct{ to, term, index uint64 }

// isDuplicateAck reports whether a response to an append repeats the last one sent. If not, it
// records the response in lastAck. Duplicates arise because raft responds to every append, even to
// one that carries only a commit index. When publishes come one at a time, half of all responses
// are duplicates, and each costs both brokers a dozen goroutine hand-offs.
//
// Dropping a duplicate is safe. If the first response was lost, or the leader is probing, the leader
// sends entries or a heartbeat before it needs another response. Either message resets lastAck, so the
// next response is sent.
func (n *Node) isDuplicateAck(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgAppResp || m.GetReject() {
		return false
	}
	a := ack{to: m.GetTo(), term: m.GetTerm(), index: m.GetIndex()}
	if a == n.lastAck {
		return true
	}
	n.lastAck = a
	return false
}

// noteAckWanted is called for each incoming message. Any message other than an empty append resets
// lastAck, so that the next response to an append is sent even if it repeats the previous one.
func (n *Node) noteAckWanted(m *raftpb.Message) {
	if m.GetType() != raftpb.MsgApp || len(m.GetEntries()) > 0 {
		n.lastAck = ack{}
	}
}
