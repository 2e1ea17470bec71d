package gateway

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// This file decides when a publish is confirmed, that is, when its submission's callback Done gets a success. The
// Client gets up to three reports about a submission, and the function decide judges each one:
//
//	report          sent by                 says that the submission
//	a result        the leader              is applied and has its ack quorum, or is refused
//	a weak quorum   the leader              has an ack quorum below the majority, but is not committed
//	an apply        this broker's mirror    is committed
//
// The leader always sends a result (raftgroup.Loop.Complete). The other two are shortcuts, which the leader enables in
// Session.offerShortcuts.
//
// A standalone broker may apply an entry before its fsync. That confirms no publish, because only a submission that
// promises nothing allows it (Submission.Early). After Done, a connection may still hold a confirm back until it has
// the proof of the route: see messaging/submission.go.

// report tells a Client how far a submission has got.
type report struct {
	term, seq uint64
	// outcome is the zero value if the submission has only reached its weak quorum.
	outcome raftgroup.Outcome
	// isFromMirror is set if this broker's mirror has applied the submission. The group then has that many voters.
	isFromMirror bool
	voters       int
}

// decision is what a report means for a submission.
type decision uint8

const (
	keepWaiting decision = iota
	// confirmAndKeep calls Done. The Client keeps the submission, so that the next leader gets it if this one fails.
	confirmAndKeep
	// complete calls Done, unless that has happened, and drops the submission.
	complete
)

// decide judges a report from the current term. The argument wantedVoters is Config.Voters.
func decide(s *Submission, r *report, wantedVoters int) decision {
	switch {
	case r.isFromMirror:
		// The shortcut assumes that a commit satisfies the ack quorum. While a replica is being replaced, a commit may
		// need fewer disks than that quorum does. So it is only for a group that should have three voters, and has three.
		commitSuffices := r.voters == 3 && wantedVoters == 3
		if commitSuffices && s.WantsConfirm && mayCompleteAtMirror(s.Quorum, s.Settlements) {
			return complete
		}
		return keepWaiting
	case r.outcome.Index != 0 || r.outcome.Err != nil: // It is applied, or refused.
		return complete
	case s.finished: // It has reached its weak quorum, but Done must run only once.
		return keepWaiting
	}
	return confirmAndKeep
}

// confirm carries out the decision about a report.
func (c *Client) confirm(r report) {
	c.mu.Lock()
	s, decided := c.mu.takeReport(&r)
	c.mu.Unlock()
	switch decided {
	case confirmAndKeep:
		s.callDone(raftgroup.Outcome{})
	case complete:
		s.end(r.outcome)
	}
}

// takeReport records the decision about a report, and returns it with its submission. It ignores a report from another
// term, because the current leader may lack what an earlier one has stored.
func (cs *clientSession) takeReport(r *report) (*Submission, decision) {
	if r.term != cs.link.term || !cs.submissions.covers(r.seq) {
		return nil, keepWaiting
	}
	s := cs.submissions.get(r.seq)
	if s == nil { // It has completed already.
		return nil, keepWaiting
	}
	decided := decide(s, r, cs.config.Voters)
	switch decided {
	case confirmAndKeep:
		s.finished = true
	case complete:
		cs.submissions.remove(r.seq)
		cs.submissions.progress = cs.config.Now() // While results keep arriving, no submission times out.
		cs.channels.settleDependent(s, r.outcome)
	}
	return s, decided
}

// AppliedAtMirror reports that this broker's own replica has applied a submission. The replica and the leader compute
// the same result. The argument voters is the number of voters that the group has now.
//
// The confirm may come before the leader has applied the entry, but no client can notice that. The leader has
// proposed the entry, and its answers to questions about a queue include all publishes that it has proposed.
func (c *Client) AppliedAtMirror(term uint64, voters int, r *queue.Result, index uint64) {
	if r.Session == c.Session {
		c.confirm(report{term: term, seq: r.Seq, outcome: raftgroup.Outcome{Ops: r.Ops, Index: index}, isFromMirror: true, voters: voters})
	}
}

// offerShortcuts is the leader's part. It arranges the reports that may precede a submission's result.
func (s *Session) offerShortcuts(m *groupmsg.Submit) {
	// The report of a weak quorum lacks the ops' results, so it can't say that a queue is deleted or full. A submission
	// that may be refused therefore gets no such report, and its Client learns the results at the commit. Neither does a
	// submission of a resuming session, which an earlier leader may have refused.
	if m.IsWeak && s.Ready() && !s.server.handler.MayRefuse(m.Ops) {
		m.OnWeakQuorum = func() { s.report(m.Seq, raftgroup.Outcome{}) }
	}
	// If round trips are slow, report this leader's fsyncs to the mirror on the Client's broker. The two are a majority
	// of three voters, so after its own fsync that mirror knows that the entry is committed.
	if s.local == nil && mayCompleteAtMirror(m.Quorum, m.Settlements) && s.server.loop.HasDistantMirrors() {
		s.server.peers.ShareSyncs(s.broker)
	}
}

// isWeak reports whether an ack quorum needs fewer replicas than a commit does. With five voters, a commit needs three,
// so QuorumLeader and the quorum 2 are weak.
func isWeak(quorum replicate.Quorum, voters int) bool {
	if quorum == replicate.QuorumLeader {
		return voters > 1
	}
	isNumberOfReplicas := quorum > 1
	return isNumberOfReplicas && int(quorum) <= voters/2
}

// mayCompleteAtMirror reports whether a mirror can tell that a submission is complete. That is so if the submission
// waits only for its commit. Settlements also change the leader's memory, so only the leader completes them.
func mayCompleteAtMirror(quorum replicate.Quorum, settlements []groupmsg.Settlement) bool {
	return quorum == replicate.QuorumMajority && len(settlements) == 0
}
