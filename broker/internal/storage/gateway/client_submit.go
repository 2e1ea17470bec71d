package gateway

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
)

// A submission passes through the Client in these steps:
//
//  1. Submit numbers it, and keeps it in mu.submissions.
//  2. Its groupmsg.Submit goes to the leader (client_link.go).
//  3. Each time the session resumes, the Client sends all kept submissions again (client_session.go).
//  4. The result arrives, from the leader or from this broker's mirror (confirm.go). The Client drops the submission.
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
	case c.Moves.mustSplit(c, s, released):
		c.submitInParts(s, released)
	default:
		c.mu.submit(s)
		c.mu.Unlock()
	}
}

// submit numbers a submission, records it and sends it. REQUIRES: the Client is not stopped.
func (cs *clientSession) submit(s *Submission) {
	cs.submissions.add(s, cs.config.Now())
	s.weak = isWeak(s.Quorum, cs.config.Voters)
	// Acks may be held back briefly, so that several are sent together. A timer or the next message sends them.
	held := cs.hold(s)
	for _, n := range s.Settlements {
		if !n.Dependent {
			cs.channels.settled(n)
		}
	}
	cs.link.enqueue(groupmsg.Message{Body: s.message(cs.config.Clock)})
	if !held {
		cs.link.flush()
	}
}

// Withdraw drops a pending submission whose caller has stopped waiting.
func (c *Client) Withdraw(s *Submission) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// s has no sequence number if the Client was stopped already, or has submitted it in parts.
	if c.mu.submissions.covers(s.seq) {
		c.mu.submissions.remove(s.seq)
		c.mu.link.unsendSubmission(s.seq)
	}
}
