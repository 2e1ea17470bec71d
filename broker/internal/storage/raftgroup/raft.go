package raftgroup

import "github.com/mirrormq/mirrormq/replicate"

// Raft is the Consensus of a durable group: a raft node over the broker's log.
type Raft struct{ *replicate.Node }

// Elected implements Consensus.
func (r Raft) Elected() bool { return r.Status().Role == replicate.Leader }

// LeaderTerm implements Consensus.
func (r Raft) LeaderTerm() uint64 {
	s := r.Status()
	if s.Role == replicate.Leader && s.Applied.Term == s.Term {
		return s.Term
	}
	return 0
}

// AppendsDelayed implements Consensus.
func (r Raft) AppendsDelayed() bool { return r.Outbox().AppendsDelayed() }

// SendDelayed implements Consensus.
func (r Raft) SendDelayed() { r.Outbox().SendDelayed() }

// ExpectQuorum implements Consensus.
func (r Raft) ExpectQuorum(q replicate.Quorum) { r.Outbox().ExpectQuorum(q) }
