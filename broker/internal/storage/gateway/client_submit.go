package gateway

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// A submission passes through the Client in these steps:
//
//  1. Submit numbers it, and keeps it in mu.submissions. Its MsgSubmit joins mu.waiting, the messages for the leader.
//  2. sendWaiting sends those messages in order. They may first wait for further acks (Client.hold), or for room on
//     the lane. A disconnected Client sends nothing.
//  3. Each time the session resumes, the Client sends all kept submissions again (client_resume.go).
//  4. The result arrives (Client.completed), from the leader or from this broker's mirror (AppliedAtMirror). The
//     Client drops the submission.
//
// The callback Done may run before step 4. If the submission is kept after that, it is "finished", and its result
// doesn't call Done again:
//
//	event                                       Done gets           the submission is
//	the result arrives                          the result          dropped
//	a weak quorum is reached                    an empty Outcome    kept
//	timeout, without NoTimeout                  ErrPublishTimeout   dropped
//	timeout, with NoTimeout and WantsConfirm    ErrPublishTimeout   kept
//	timeout, with NoTimeout alone               no call             kept
//	Withdraw                                    no call             dropped

// Submission is a list of ops that are applied as a unit, once. After Submit, the Client owns the
// submission and sends it to each new leader until a result arrives.
type Submission struct {
	// Ops are encoded with queue.Append… into a buffer from raftgroup.TakeOps. The Client puts the
	// buffer back into the pool.
	Ops []byte
	// Settlements lists the messages that Ops settle or requeue. Settlements and Ops are sent in one
	// Message. If they were sent separately, a crash of this broker in between could leave an unacked
	// message that belongs to no channel.
	Settlements []Settlement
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
	// submission holds only acks. MayWait allows a briefer delay, and is set if the publisher keeps sending without
	// waiting for confirms.
	MayLinger, MayWait bool
	// Delays is set if Ops has delayed publishes.
	Delays bool
	// Early is set if no client is promised that the ops are on disk, so that they may be applied before their
	// fsync: see raftgroup.Submission. The flag is not sent to a leader on another broker.
	Early bool

	// weak is set if Quorum is a weak quorum: one that needs fewer replicas than a commit does. With five voters, a
	// commit needs three, so QuorumLeader and the quorum 2 are weak.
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

// Settlement says that a channel has acked, rejected or requeued messages.
type Settlement struct {
	Channel  queue.ChannelID
	Queue    entry.QueueID
	Ranges   []entry.Range
	Requeued bool // the messages will be delivered again
	// NotByAck is set if no client acked the messages: they were delivered with no-ack, or rejected.
	NotByAck bool
	// Rejected is set, together with NotByAck, if the messages were rejected. Release 0.3.0 neither sends nor reads
	// the flag.
	Rejected bool
	// Dependent is set for a transaction's acks that count only if its publishes are stored (the op
	// queue.SettleIfStored). The group skips such acks if an earlier op of the submission has failed. Other settled
	// messages leave their channel at once, but these stay with it, at the Client and at the leader, until the op has
	// removed them.
	Dependent bool
}

// Sequence returns the number that Submit has given the submission within its session.
func (s *Submission) Sequence() uint64 { return s.seq }

// complete calls Done, and nothing else. The method "end" is for a submission that the Client has dropped: it calls
// Done only if that is still due, and releases the ops.
func (s *Submission) complete(o raftgroup.Outcome) {
	if s.Done != nil {
		s.Done(o)
	}
}

// Submit sends a submission to the group. Submissions are sent in the order of the calls. The
// callback s.Done is called with the result, even if the leader changes meanwhile.
func (c *Client) Submit(s *Submission) {
	c.mu.Lock()
	err := c.mu.err
	if err == nil {
		c.submitLocked(s)
	}
	c.mu.Unlock()
	if err != nil {
		s.complete(raftgroup.Outcome{Err: err})
	}
}

// submitLocked numbers a submission, records it and sends it. REQUIRES: mu held, and the Client is
// not stopped.
func (c *Client) submitLocked(s *Submission) {
	c.mu.submissions.add(s, c.Now())
	skipsMirrors := s.Quorum == replicate.QuorumLeader && c.Voters > 1
	isMinority := s.Quorum > 1 && int(s.Quorum) <= c.Voters/2 // A quorum above 1 is a number of replicas.
	s.weak = skipsMirrors || isMinority
	// Acks may be held back briefly, so that several are sent together. A timer or the next message sends them.
	held := c.hold(s)
	for _, n := range s.Settlements {
		if !n.Dependent {
			c.mu.channels.settled(n)
		}
	}
	c.enqueue(s.message(c.Now))
	if !held {
		c.sendWaiting()
	}
}

// message returns the message that sends a submission now. A transaction, a slow upload or an election may have held
// the submission up, so the remaining delay of each delayed publish is computed again. REQUIRES: Client.mu held.
func (s *Submission) message(now func() time.Time) *Message {
	if s.Delays {
		if s.resubmitted {
			s.Ops = slices.Clone(s.Ops) // A former leader on this broker may still read them.
		}
		queue.RenewDelays(s.Ops, now())
	}
	return NewSubmit(s)
}

// toLeader sends a message after those that are waiting. REQUIRES: mu held.
func (c *Client) toLeader(m *Message) {
	c.enqueue(m)
	c.sendWaiting()
}

// enqueue adds a message to mu.waiting, unless the Client is disconnected. REQUIRES: mu held.
func (c *Client) enqueue(m *Message) {
	if c.mu.state != disconnected {
		m.Group, m.Term = c.Group, c.mu.term
		c.mu.waiting = append(c.mu.waiting, m)
	}
}

// sendWaiting sends the waiting messages, as far as the lane has room. Only a submission waits for
// room, because no other kind of message can fill a lane. A failed send disconnects the Client.
// REQUIRES: mu held.
func (c *Client) sendWaiting() {
	sent := 0
	for _, m := range c.mu.waiting {
		if c.mu.state == disconnected {
			break
		}
		needsRoom := m.Kind == MsgSubmit && c.mu.leader != c.Self
		if needsRoom && !c.Remote.HasRoom(c.mu.leader, len(m.SubmittedOps())) {
			break
		}
		sent++
		if !c.mu.send(m) {
			c.disconnect()
		}
	}
	// Any acks that Client.hold had held back are now sent, or wait only for room on the lane. So reset their count.
	c.mu.waiting, c.mu.held.messages = slices.Delete(c.mu.waiting, 0, sent), 0
}

// Writable is called when the lane to a broker may have room again.
func (c *Client) Writable(broker string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.leader == broker {
		c.sendWaiting()
	}
}

// completed handles the result of a submission. The leader of the given term sent that result.
func (c *Client) completed(term, seq uint64, o raftgroup.Outcome) {
	if o.Index == 0 && o.Err == nil { // The submission is neither applied nor refused: it has only reached its weak quorum.
		c.weaklyConfirmed(term, seq)
		return
	}
	c.mu.Lock()
	s := c.submission(term, seq)
	if s != nil {
		c.mu.submissions.remove(seq)
		c.mu.submissions.progress = c.Now() // While results keep arriving, no submission times out.
		c.mu.channels.settleDependent(s, o)
	}
	c.mu.Unlock()
	if s != nil {
		s.end(o)
	}
}

// settleDependent takes the messages of dependent acks from their channel, if the group has removed them.
func (t channelTable) settleDependent(s *Submission, o raftgroup.Outcome) {
	if o.Err != nil || queue.HasSkippedAcks(o.Ops) {
		return
	}
	for _, n := range s.Settlements {
		if n.Dependent {
			t.settled(n)
		}
	}
}

// weaklyConfirmed handles a leader's report that a submission has reached its weak quorum. Reports
// from earlier terms are ignored.
func (c *Client) weaklyConfirmed(term, seq uint64) {
	c.mu.Lock()
	s := c.submission(term, seq)
	completes := s != nil && !s.finished // The callback Done must run only once.
	if completes {
		s.finished = true
	}
	c.mu.Unlock()
	if completes {
		s.complete(raftgroup.Outcome{})
	}
}

// submission returns the pending submission with the given sequence number. It returns nil if there
// is none, or if the given term is not the current term. REQUIRES: mu held.
func (c *Client) submission(term, seq uint64) *Submission {
	if term != c.mu.term || !c.mu.submissions.covers(seq) {
		return nil
	}
	return c.mu.submissions.get(seq)
}

// Withdraw drops a pending submission whose caller has stopped waiting.
func (c *Client) Withdraw(s *Submission) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// If the Client was already stopped when Submit was called, s never got a sequence number.
	if c.mu.submissions.covers(s.seq) {
		c.mu.submissions.remove(s.seq)
		c.unsend(func(m *Message) bool { return m.Kind == MsgSubmit && m.SubmittedSeq() == s.seq })
	}
}

// unsend drops those of the messages waiting for room on the lane for which the callback returns
// true. REQUIRES: mu held.
func (c *Client) unsend(drop func(*Message) bool) {
	c.mu.waiting = slices.DeleteFunc(c.mu.waiting, drop)
}

// end completes the submission unless it is already finished, and releases its ops. REQUIRES: s is
// no longer in Client.mu.submissions.
func (s *Submission) end(o raftgroup.Outcome) {
	if !s.finished {
		s.complete(o)
	}
	if !s.resubmitted && o.Err == nil { // After an error, as from Client.Stop, a local leader may still hold the ops.
		raftgroup.GiveOps(s.Ops)
	}
	s.Ops = nil
}

// mayCompleteAtMirror reports whether a mirror can tell that a submission is complete. That is so if the submission
// waits only for its commit. Settlements also change the leader's memory, so only the leader completes them.
func mayCompleteAtMirror(quorum replicate.Quorum, settlements []Settlement) bool {
	return quorum == replicate.QuorumMajority && len(settlements) == 0
}

// AppliedAtMirror confirms publishes once this broker's own replica has applied them, unless the leader's result
// came first. The replica and the leader compute the same result.
//
// The confirm may come before the leader has applied the entry, but no client can notice that. The leader has
// proposed the entry, and its answers to questions about a queue include all publishes that it has proposed. The
// argument voters is the number of voters that the group has now.
func (c *Client) AppliedAtMirror(term uint64, voters int, r *queue.Result, index uint64) {
	if r.Session != c.Session {
		return
	}
	c.mu.Lock()
	s := c.submission(term, r.Seq)
	// The shortcut assumes that a commit satisfies the ack quorum. While a replica is being replaced, a commit may
	// need fewer disks than that quorum does. So the shortcut is only for a group that should have three voters, and
	// has three.
	completes := s != nil && s.WantsConfirm && mayCompleteAtMirror(s.Quorum, s.Settlements) && voters == 3 && c.Voters == 3
	c.mu.Unlock()
	if completes {
		c.completed(term, r.Seq, raftgroup.Outcome{Ops: r.Ops, Index: index})
	}
}
