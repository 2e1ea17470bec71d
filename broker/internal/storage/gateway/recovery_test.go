package gateway

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// completingMachine completes submissions when they are applied, and does nothing else.
type completingMachine struct{ loop *raftgroup.Loop }

func (completingMachine) AppendBatch(dst []byte, _ int64) []byte { return dst }

func (completingMachine) AppendSubmission(dst []byte, s entry.SessionID, seq uint64, _ []byte) []byte {
	return append(dst, byte(s), byte(seq))
}

func (m completingMachine) Apply(_, index uint64, payload []byte) error {
	for s := range slices.Chunk(payload, 2) {
		m.loop.Complete(entry.SessionID(s[0]), uint64(s[1]), index, raftgroup.Outcome{Index: index})
	}
	return nil
}

func (completingMachine) Lead(uint64)                {}
func (completingMachine) Follow()                    {}
func (completingMachine) AfterRound()                {}
func (completingMachine) Proposed()                  {}
func (completingMachine) LoopEnded(error)            {}
func (completingMachine) NextDue() (time.Time, bool) { return time.Time{}, true }

// newTestLoop returns a loop that leads in term 1 after its first round.
func newTestLoop(now func() time.Time) *raftgroup.Loop {
	l := raftgroup.New(raftgroup.Config{Logger: slog.New(slog.DiscardHandler), Clustered: true, Now: now})
	l.SetConsensus(raftgroup.NewMemoryLog())
	l.SetMachine(completingMachine{l})
	return l
}

// expiredLease is the Consensus of a leader whose mirrors have stopped answering.
type expiredLease struct{ raftgroup.Consensus }

func (expiredLease) HoldsLease() bool { return false }

// While a barrier (an entry whose commit proves leadership) is pending, another broker may be the leader.
func TestNothingIsDeliveredWhileABarrierIsPending(t *testing.T) {
	l := newTestLoop(time.Now)
	srv := NewServer(l, entry.GroupID(1), func() []string { return nil })
	l.Round()
	srv.Lead()
	if srv.Recovering() {
		t.Error("Recovering is true without a pending barrier")
	}
	l.SetConsensus(expiredLease{raftgroup.NewMemoryLog()})
	l.Round()
	if !srv.Recovering() {
		t.Error("Recovering is false while a barrier is pending")
	}
}

// leadWith begins a term in which the named brokers have resumed their sessions.
func leadWith(srv *Server, resumed ...string) {
	srv.Lead()
	for _, name := range resumed {
		srv.stopAwaiting(name)
	}
}

// recoveryCheck returns a function that advances the clock, and then checks whether srv is recovering.
func recoveryCheck(t *testing.T, srv *Server, now *time.Time) func(d time.Duration, want bool) {
	return func(d time.Duration, want bool) {
		t.Helper()
		*now = now.Add(d)
		if got := srv.Recovering(); got != want {
			t.Fatalf("recovering is %t, want %t", got, want)
		}
	}
}

// Regression test: one paused broker stalled the consumers of all brokers for a second, because the
// new leader waited for the paused broker's session until the lane timed out.
func TestRecoveryWaitsBrieflyForSilentFormerLeader(t *testing.T) {
	now := time.Now()
	l := newTestLoop(func() time.Time { return now })
	srv := NewServer(l, entry.GroupID(1), func() []string { return []string{"b1", "b2", "b3"} })
	wait := recoveryCheck(t, srv, &now)

	srv.Suspect("b2") // This broker is elected, but has not applied the earlier commits yet.
	wait(time.Second, false)
	leadWith(srv, "b1", "b3")
	wait(SuspectTimeout-1, true)
	wait(1, false)

	// A broker that is not a suspect (b3) gets the usual timeout. In the term after that, b2 is no
	// longer a suspect.
	srv.Follow()
	srv.Suspect("b2")
	leadWith(srv, "b1")
	wait(SuspectTimeout, true)
	wait(RecoveryTimeout-SuspectTimeout, false)
	srv.Follow()
	srv.Suspect("")
	leadWith(srv, "b1", "b3")
	wait(RecoveryTimeout-1, true)
	srv.stopAwaiting("b2")
	wait(0, false)
}

// Regression test: on a busy machine the leader stopped waiting for live brokers, and delivered
// their consumers' messages to other consumers too.
func TestRecoveryWaitsForLiveBroker(t *testing.T) {
	now := time.Now()
	l := newTestLoop(func() time.Time { return now })
	srv := NewServer(l, entry.GroupID(1), func() []string { return []string{"b1", "b2", "b3"} })
	lives := map[string]bool{"b2": true, "b3": true}
	last := make(map[string]time.Time)
	heard := func(name string) time.Time {
		if lives[name] {
			last[name] = now
		}
		return last[name]
	}
	srv.JoinCluster(heardPeers{heard: heard})
	wait := recoveryCheck(t, srv, &now)
	srv.Suspect("b2") // b2 fell silent, but is only slow.
	leadWith(srv, "b1")
	wait(SuspectTimeout, true)
	srv.stopAwaiting("b3")
	wait(RecoveryTimeout, true)
	delete(lives, "b2")
	wait(AliveTime, true)
	wait(1, false)

	srv.Follow()
	srv.Suspect("")
	leadWith(srv, "b1", "b2")
	wait(MaxRecoveryTimeout-1, true) // b3 is alive, but never resumes.
	wait(1, false)
}

// Regression test: commits stalled for longer than the recovery timeout, and the leader stopped
// waiting for resubmissions. It delivered a message whose requeue was still pending. When that
// requeue was applied, a second consumer got the message too.
func TestRecoveryWaitsForResubmissions(t *testing.T) {
	now := time.Now()
	l := newTestLoop(func() time.Time { return now })
	l.Round()
	srv := NewServer(l, entry.GroupID(1), func() []string { return []string{"b1", "b2"} })
	srv.Suspect("b1")
	srv.Lead()
	for _, body := range []groupmsg.Body{groupmsg.Hello{Session: 7}, &groupmsg.Submit{Submission: raftgroup.Submission{Seq: 1}}, groupmsg.Resumed{}} {
		srv.Receive("b1", func(groupmsg.Message) bool { return true }, groupmsg.Message{Term: 1, Body: body})
	}
	now = now.Add(2 * RecoveryTimeout)
	if !srv.Recovering() {
		t.Error("Recovering is false while a resubmission is pending")
	}
	l.Round() // This applies the resubmission.
	if srv.Recovering() {
		t.Error("Recovering is true, want false: the only awaited sessions have resumed or belong to a dead broker")
	}
}

// Regression test: when a session's backlog overflowed, the Server did not tell the Client to resume.
// Unless the Client happened to send another message, the Server dismissed the session after 5 s.
func TestBacklogOverflowTellsClientToResume(t *testing.T) {
	l := newTestLoop(time.Now)
	l.Round()
	l.Submit(&raftgroup.Submission{}) // This keeps later submissions from completing.
	srv := NewServer(l, entry.GroupID(1), func() []string { return nil })
	refused := 0
	answer := func(m groupmsg.Message) bool {
		if _, isRefusal := m.Body.(groupmsg.NotLeader); isRefusal {
			refused++
		}
		return true
	}
	for _, body := range []groupmsg.Body{groupmsg.Hello{Session: 7}, groupmsg.Resumed{}} {
		srv.Receive("b1", answer, groupmsg.Message{Term: 1, Body: body})
	}
	for range maxBacklog {
		srv.Receive("b1", answer, groupmsg.Message{Term: 1, Body: groupmsg.Credit{}})
	}
	if refused > 0 {
		t.Error("the Client was refused before its backlog was full")
	}
	srv.Receive("b1", answer, groupmsg.Message{Term: 1, Body: groupmsg.Credit{}})
	if refused != 1 {
		t.Errorf("the Client was refused %d times, want once", refused)
	}
}

// incompleteHandler is a Handler that can report a missing session.
type incompleteHandler struct {
	NoHandler
	missing bool
}

func (h *incompleteHandler) AllSessionsKnown() bool { return !h.missing }

// Regression test: a leader restarted and was re-elected before it had reached one of the brokers.
// It redelivered messages that the clients of the unreached broker had acked.
func TestRecoveryWaitsForUnreachedBroker(t *testing.T) {
	now := time.Now()
	l := newTestLoop(func() time.Time { return now })
	srv := NewServer(l, entry.GroupID(1), func() []string { return []string{"b1", "b2"} })
	handler := &incompleteHandler{missing: true}
	srv.handler, srv.peers = handler, unreachedPeers{names: func() []string { return []string{"b3", "b4"} }}
	wait := recoveryCheck(t, srv, &now)
	leadWith(srv, "b1", "b2")
	wait(0, true)
	srv.stopAwaiting("b3")
	wait(0, true)
	handler.missing = false // The missing session was b3's.
	wait(0, false)

	// The missing session's broker may never come back.
	handler.missing = true
	srv.Follow()
	leadWith(srv, "b1", "b2")
	wait(RecoveryTimeout-1, true)
	wait(1, false)
	srv.Follow()
	handler.missing = false
	leadWith(srv, "b1")
	wait(0, true)
	srv.stopAwaiting("b2")
	wait(0, false)
}

// Regression test: if the first contact with a broker came just as recovery began, neither
// NeverReached nor Living listed that broker.
func TestRecoveryWaitsForBrokerReachedAtItsStart(t *testing.T) {
	met := false
	of := func(when bool) []string {
		was := met
		met = true // The broker is reached between the two calls.
		if was == when {
			return []string{"b2"}
		}
		return nil
	}
	l := newTestLoop(time.Now)
	srv := NewServer(l, entry.GroupID(1), func() []string { return of(true) })
	srv.handler, srv.peers = &incompleteHandler{missing: true}, unreachedPeers{names: func() []string { return of(false) }}
	srv.Lead()
	if !srv.Recovering() {
		t.Error("Recovering is false, want the leader to wait for b2")
	}
}

// heardPeers and unreachedPeers each let a test override one method of Peers.
type switchingPeers struct {
	noPeers
	names []string
}

func (p *switchingPeers) Switching() []string { return p.names }

func TestRecoveryWaitsForABrokerThatSwitchesToEncryption(t *testing.T) {
	now := time.Now()
	srv := NewServer(newTestLoop(func() time.Time { return now }), entry.GroupID(1), func() []string { return []string{"b1", "b3"} })
	peers := &switchingPeers{names: []string{"b2"}}
	srv.JoinCluster(peers)
	wait := recoveryCheck(t, srv, &now)
	srv.Suspect("b2")
	leadWith(srv, "b1", "b3")
	wait(SuspectTimeout, true)
	wait(RecoveryTimeout, true)
	peers.names = nil // b2 has not come back.
	wait(0, false)
}

type heardPeers struct {
	noPeers
	heard func(string) time.Time
}

func (p heardPeers) Heard(broker string) time.Time { return p.heard(broker) }

type unreachedPeers struct {
	noPeers
	names func() []string
}

func (p unreachedPeers) NeverReached() []string { return p.names() }
