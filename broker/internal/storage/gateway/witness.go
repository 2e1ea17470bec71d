package gateway

import (
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// A leader must not answer a question from its state if a later leader may have changed the group before the question
// was asked. A ReadIndex round rules that out: a majority reports that it is still in the leader's term. For a question
// from another broker, that is a second round trip.
//
// But among three voters, the leader and the asking broker are a majority. So the question carries that broker's report,
// which makes the broker its "witness":
//
//  1. After the question was asked, the Client reads the term that its broker's replica has stored.
//  2. The leader gets the question, and finds that it still leads in that term.
//
// A later leader needs the vote of one of the two, and a voter stores the later term before it votes. So no later leader
// existed when the question was asked. No clock decides that, and the question may be delayed or repeated.
//
// The gateway's own term would not do, because it rises only once the next leader is known.

// StoredTerms is the log of a broker's replicas. It must show a term before the replica sends a vote in that term, and
// be safe from any goroutine.
type StoredTerms interface {
	HardState(entry.GroupID) (entry.HardState, bool)
}

// Witness adds the stored term of this broker's replica to a Client's questions. The zero value adds nothing. It is safe
// for concurrent use.
type Witness struct {
	replica atomic.Pointer[witnessReplica]
}

type witnessReplica struct {
	id  uint64 // in raft
	log StoredTerms
}

// SetReplica names the raft id and the log of this broker's replica. They stay valid if the replica is dropped, because
// the log keeps its term.
func (w *Witness) SetReplica(id uint64, log StoredTerms) { w.replica.Store(&witnessReplica{id, log}) }

// report returns what a request to a group carries. That is nothing unless the request is a question.
func (w *Witness) report(request groupmsg.Body, g entry.GroupID, isLeaderHere bool) groupmsg.Witness {
	r := w.replica.Load()
	if r == nil || isLeaderHere || !groupmsg.TakesWitness(request) {
		return groupmsg.Witness{}
	}
	stored, _ := r.log.HardState(g)
	return groupmsg.Witness{Term: stored.Term, Voter: r.id}
}

// Leader is the raft member that gets a question. *replicate.Node implements it.
type Leader interface {
	Status() replicate.Status
	Members() replicate.Members
}

// IsWitnessed reports whether the leader and the question's witness prove that no later leader existed when the question
// was asked. The leader then needs no ReadIndex round, but may still have to wait for its earlier submissions. Call it
// on the group's loop.
func IsWitnessed(w groupmsg.Witness, by Leader) bool {
	term, witness := w.Term, w.Voter
	if term == 0 {
		return false
	}
	// Ask raft and not the loop, which learns of a later term only at the end of a round.
	s := by.Status()
	if s.Role != replicate.Leader || s.Term != term || s.Applied.Term != term || witness == s.Leader {
		return false
	}
	members := by.Members()
	twoAreAMajority := len(members.Voters) <= 3 && len(members.VotersOutgoing) == 0
	return twoAreAMajority && slices.Contains(members.Voters, s.Leader) && slices.Contains(members.Voters, witness)
}
