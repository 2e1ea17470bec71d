package gateway

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// A submission passes through the Client in these steps:
//
//  1. Submit numbers it, and keeps it in mu.submissions.
//  2. Its MsgSubmit goes to the leader (client_send.go).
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

// Submit sends a submission to the group. Submissions are sent in the order of the calls. The
// callback s.Done is called with the result, even if the leader changes meanwhile.
func (c *Client) Submit(s *Submission) { c.submit(s, nil) }

func (c *Client) submit(s *Submission, released *move) {
	c.mu.Lock()
	err := c.mu.err
	switch {
	case err != nil:
		c.mu.Unlock()
		s.callDone(raftgroup.Outcome{Err: err})
	case c.mustSplit(s, released):
		c.submitInParts(s, released)
	default:
		c.submitLocked(s)
		c.mu.Unlock()
	}
}

// submitLocked numbers a submission, records it and sends it. REQUIRES: mu held, and the Client is
// not stopped.
func (c *Client) submitLocked(s *Submission) {
	c.mu.submissions.add(s, c.Now())
	s.weak = isWeak(s.Quorum, c.Voters)
	// Acks may be held back briefly, so that several are sent together. A timer or the next message sends them.
	held := c.hold(s)
	for _, n := range s.Settlements {
		if !n.Dependent {
			c.mu.channels.settled(n)
		}
	}
	c.enqueue(s.message(c.Clock))
	if !held {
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
		s.callDone(raftgroup.Outcome{})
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
	// s has no sequence number if the Client was stopped already, or has submitted it in parts.
	if c.mu.submissions.covers(s.seq) {
		c.mu.submissions.remove(s.seq)
		c.unsend(func(m *Message) bool { return m.Kind == MsgSubmit && m.SubmittedSeq() == s.seq })
	}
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
	commitSuffices := voters == 3 && c.Voters == 3
	completes := commitSuffices && s != nil && s.WantsConfirm && mayCompleteAtMirror(s.Quorum, s.Settlements)
	c.mu.Unlock()
	if completes {
		c.completed(term, r.Seq, raftgroup.Outcome{Ops: r.Ops, Index: index})
	}
}
