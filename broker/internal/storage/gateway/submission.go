package gateway

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// Submission is a list of ops that are applied as a unit, once. After Submit, the Client owns the
// submission and sends it to each new leader until a result arrives.
type Submission struct {
	// Ops are encoded with queue.Append… into a buffer from raftgroup.TakeOps. The Client puts the
	// buffer back into the pool.
	Ops []byte
	// Settlements lists the messages that Ops settle or requeue. Settlements and Ops are sent in one
	// Message. If they were sent separately, a crash of this broker in between could leave an unacked
	// message that belongs to no channel.
	Settlements []groupmsg.Settlement
	// Quorum is how many copies a confirm needs.
	Quorum replicate.Quorum
	// Done, if set, is called once: when the quorum is reached, or when the ops are refused. It runs on
	// a goroutine of the broker and must not block.
	Done func(raftgroup.Outcome)
	// NoTimeout makes the Client keep the submission until a leader has applied it, however long that takes. It is
	// set if the submission holds acks, or if no client will be told the outcome. WantsConfirm is set if the
	// submission holds publishes whose client waits for a confirm, so that a timeout must nack them.
	NoTimeout, WantsConfirm bool
	// MayLinger and MayWait let the leader delay the entry, so that more ops share it. MayLinger is set if the
	// submission holds only acks and prompt requeues. MayWait allows a briefer delay, and is set if the publisher keeps
	// sending without waiting for confirms.
	MayLinger, MayWait bool
	// Delays is set if Ops has delayed publishes.
	Delays bool
	// Early is set if no client is promised that the ops are on disk, so that they may be applied before their
	// fsync: see raftgroup.Submission. The flag is not sent to a leader on another broker.
	Early bool

	// Here is set if the ops must go to the Client's own group, even if their queues are held or have left it.
	Here bool

	// weak is set if Quorum is a weak quorum: see isWeak.
	weak bool
	// finished is set if Done was already called, but the submission is kept until it is applied, so that a new
	// leader gets it.
	finished bool
	// resubmitted is set once a resuming session has sent the submission again. If it first went to a leader on this
	// broker, that leader may still be reading the ops, so their buffer is not reused.
	resubmitted bool
	seq         uint64    // the sequence number within the session
	since       time.Time // when Submit was called
}

// Sequence returns the number that Submit has given the submission within its session.
func (s *Submission) Sequence() uint64 { return s.seq }

// message returns the message that sends a submission now. A transaction, a slow upload or an election may have held
// the submission up, so the remaining delay of each delayed publish is computed again. REQUIRES: Client.mu held.
func (s *Submission) message(clock *clustertime.Clock) *groupmsg.Submit {
	if s.Delays {
		if s.resubmitted {
			s.Ops = slices.Clone(s.Ops) // A former leader on this broker may still read them.
		}
		queue.RenewDelays(s.Ops, clock.Date())
	}
	return &groupmsg.Submit{
		Submission:  raftgroup.Submission{Seq: s.seq, Ops: s.Ops, Quorum: s.Quorum, MayLinger: s.MayLinger, MayWait: s.MayWait, Early: s.Early},
		Settlements: s.Settlements,
		IsWeak:      s.weak,
	}
}

func (s *Submission) callDone(o raftgroup.Outcome) {
	if s.Done != nil {
		s.Done(o)
	}
}

// end calls Done unless the submission is already finished, and releases its ops. REQUIRES: s is
// no longer in Client.mu.submissions.
func (s *Submission) end(o raftgroup.Outcome) {
	if !s.finished {
		s.callDone(o)
	}
	if !s.resubmitted && o.Err == nil { // After an error, as from Client.Stop, a local leader may still hold the ops.
		raftgroup.GiveOps(s.Ops)
	}
	s.Ops = nil
}
