package replicate

import "go.etcd.io/raft/v3/raftpb"

// ack identifies a response to an append: the leader, the term and the acknowledged index.
type ack struct{ to, term, index uint64 }

// ackDeduplicator drops a mirror's responses that repeat the previous one.
type ackDeduplicator struct {
	last ack // the last response to an append that was sent
}

// isDuplicate reports whether a response to an append repeats the last one sent. If not, it
// records the response. Duplicates arise because raft responds to every append, even to
// one that carries only a commit index. When publishes come one at a time, half of all responses
// are duplicates, and each costs both brokers a dozen goroutine hand-offs.
//
// Dropping a duplicate is safe. If the first response was lost, or the leader is probing, the leader
// sends entries or a heartbeat before it needs another response. After either message, the
// next response is sent.
func (d *ackDeduplicator) isDuplicate(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgAppResp || m.GetReject() {
		return false
	}
	a := ack{to: m.GetTo(), term: m.GetTerm(), index: m.GetIndex()}
	if a == d.last {
		return true
	}
	d.last = a
	return false
}

// noteIncoming is called for each incoming message. Any message other than an empty append needs a response.
func (d *ackDeduplicator) noteIncoming(m *raftpb.Message) {
	if m.GetType() != raftpb.MsgApp || len(m.GetEntries()) > 0 {
		d.forget()
	}
}

// forget lets the next response to an append be sent, even if it repeats the previous one.
func (d *ackDeduplicator) forget() { d.last = ack{} }
