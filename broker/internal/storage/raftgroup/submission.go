package raftgroup

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// Submission is a list of ops that the leader proposes as a unit, for a gateway or for the group
// itself. The ops are encoded with queue.Append… and applied in order.
type Submission struct {
	// Ops belongs to the group once submitted. Take the buffer from TakeOps: the group
	// puts it back into the pool.
	Ops []byte
	// Quorum is how many copies a confirm needs.
	Quorum replicate.Quorum
	// Done is called once, on the loop: when the ops are applied and their quorum is reached, or when
	// they are refused. It must not block.
	Done func(Outcome)
	// OnWeakQuorum is a callback for a submission whose Quorum needs fewer replicas than a commit. It is
	// called at most once, before Done, when that quorum is reached.
	OnWeakQuorum func()

	// MayLinger is set if the submission holds only acks and prompt requeues. They take effect on
	// arrival, so the submission may be delayed to share an entry with other ops.
	MayLinger bool
	// MayWait is set if the publisher keeps sending without waiting for confirms, so the submission
	// may linger briefly.
	MayWait bool
	// Early is set if neither the ops' effects nor Done promise anything. The ops may then be applied
	// before they are durable: see early.go.
	Early bool

	// Session and Seq make the submission idempotent. The gateway sets them.
	Session entry.SessionID
	Seq     uint64
	// KeepOps is set if the gateway keeps Ops, so that it can resubmit them to the next leader.
	KeepOps bool
	// The OnApplied functions run when the ops are applied or refused, even if their quorum is not
	// reached yet. Loop.After adds them.
	OnApplied []func()
}

// releaseOps is called when the ops are copied into an entry.
func (s *Submission) releaseOps() {
	if !s.KeepOps {
		GiveOps(s.Ops)
	}
	s.Ops = nil
}

// complete calls Done with the outcome, and then the OnApplied functions.
func (s *Submission) complete(o Outcome) {
	if s.Done != nil {
		s.Done(o)
	}
	s.runOnApplied()
}

func (s *Submission) runOnApplied() {
	waiting := s.OnApplied
	s.OnApplied = nil
	for _, f := range waiting {
		f()
	}
}

// Outcome is the result of a submission.
type Outcome struct {
	// Err is set when the submission was refused as a whole: the broker is stopping, the log
	// failed, or the submission timed out. Its publishes must be nacked.
	Err error
	// Ops lists only the ops that have a result to report. It is valid only during the call to Done.
	Ops []queue.OpResult
	// Topology replaces Ops for a submission to the topology group, and follows the same rules.
	Topology []topology.OpResult
	// Index is the index of the entry that holds the submission, or 0 if it was not applied.
	Index uint64
	// Gone is set if the group was lost with its queues. Nothing is stored, and there are no results.
	Gone bool
	// Early is set if that entry may have been applied before its fsync. Only a gateway on this broker
	// learns of it, and only such a gateway submits early.
	Early bool
}

// Clone returns a copy that stays valid after Done returns.
func (o Outcome) Clone() Outcome {
	o.Ops, o.Topology = slices.Clone(o.Ops), slices.Clone(o.Topology)
	return o
}
