package raftgroup

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// Consensus puts payloads into one order and hands them back once they are committed.
// Raft implements the interface for a durable group, and MemoryLog implements it for a broker's
// in-memory queues. All methods are called on the loop's goroutine.
type Consensus interface {
	// Propose copies the payload and returns the index that its entry will have.
	Propose(payload []byte) (index uint64, err error)
	// Accepts reports whether Propose would take a payload of this size now.
	Accepts(size int) bool
	// MarkEarly lets the entry of the last Propose be applied before its fsync.
	MarkEarly()
	// Advance applies committed entries. It returns true if it stopped early so that the loop can do
	// other work.
	Advance(apply replicate.Apply) (more bool, err error)
	// Completed handles a finished write to the log.
	Completed(replicate.Completion)
	// Tick is called every TickInterval.
	Tick()
	// Paused is called when the loop did not run for longer than raft's election timeout, before the
	// loop handles anything that arrived during that pause. A leader then steps down.
	Paused()
	// InFlight returns the number of entries that this broker's log has not synced yet.
	InFlight() int

	// Elected reports whether this broker won the election of the current term.
	Elected() bool
	// LeaderTerm returns the term in which this broker leads, or 0. After an election the result
	// stays 0 until all entries of earlier terms are applied. So Elected becomes true before
	// LeaderTerm returns the term.
	LeaderTerm() (term uint64)
	// Transferring reports whether this leader is handing its leadership to another broker.
	Transferring() bool
	// Idle reports whether all members are up to date and there is nothing to write, send or apply.
	Idle() bool
	// HoldsLease reports whether a majority answered so recently that no other leader
	// can have been elected.
	HoldsLease() bool
	// InvalidateLease makes HoldsLease return false until a majority has answered again.
	InvalidateLease()
	// ReadIndex begins a round of heartbeats to confirm that this broker still leads. The caller
	// numbers the rounds in ascending order. ReadConfirmed returns the number of the latest confirmed
	// round: a majority has answered it, and the entries up to its commit index are applied.
	ReadIndex(number uint64)
	ReadConfirmed() uint64

	// ConfirmedIndex returns the index up to which entries satisfy an ack quorum.
	ConfirmedIndex(replicate.Quorum) uint64
	// AppendsDelayed reports whether small entries are being held back from the mirrors that are not
	// needed for a majority. SendDelayed sends those entries. ExpectQuorum announces the ack quorum of
	// the next entry. If that quorum is more than a majority, nothing is delayed.
	AppendsDelayed() bool
	SendDelayed()
	ExpectQuorum(replicate.Quorum)
}

// StateMachine receives a loop's committed entries. Every method is called on the loop's goroutine.
type StateMachine interface {
	// AppendBatch begins an entry's payload. AppendSubmission adds a submission to the payload.
	AppendBatch(dst []byte, now int64) []byte
	AppendSubmission(dst []byte, s entry.SessionID, seq uint64, ops []byte) []byte
	// Proposed is called when the entry is proposed. If the proposal is refused, the loop builds the
	// payload again later.
	Proposed()
	// Apply applies a committed entry, and calls Loop.Complete for each submission in
	// it. The payload of a new leader's first entry is empty.
	Apply(term, index uint64, payload []byte) error
	// Lead is called when this broker has become the leader in a term. Follow is called when it stops
	// being the leader.
	Lead(term uint64)
	Follow()
	// AfterRound is called at the end of every round, after committed entries are applied.
	AfterRound()
	// NextDue returns the time of the machine's next timer, or zero if there is none. It also reports
	// whether the machine is idle, that is, needs no round until an entry is applied or a call arrives.
	NextDue() (due time.Time, idle bool)
	// LoopEnded is called once, when the loop fails or stops.
	LoopEnded(err error)
}

// Elections lets the cluster run a group's elector (see package elect) alongside the raft node.
// Every method is called on the loop's goroutine.
type Elections interface {
	// AfterRound is called after every round and every tick, unless the loop is quiescent.
	AfterRound(ticked bool)
	// MayQuiesce reports whether the elector can do without ticks and rely on the heartbeats between
	// brokers (elect.Beat).
	MayQuiesce(now time.Time) bool
	// Quiesced is called when the loop stops ticking, and Roused when it starts again.
	Quiesced(now time.Time)
	Roused(now time.Time)
	// StandIn keeps this leader from seeming lost while its loop copies a large entry. That lasts until the call of
	// end, but at most for the given time.
	StandIn(limit time.Duration) (end func())
}
