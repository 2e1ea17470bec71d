package gateway

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// clientUnderTest is a Client whose leaders the test simulates.
type clientUnderTest struct {
	*Client
	t     *testing.T
	clock time.Time
	sent  []uint64 // sequence numbers sent since the last call of the method expect
	told  []string
}

func newClientUnderTest(t *testing.T, voters int) *clientUnderTest {
	u := &clientUnderTest{t: t, clock: time.Unix(1000, 0)}
	u.Client = NewClient(Config{Group: 1, Session: 7, Voters: voters})
	u.Now = func() time.Time { return u.clock }
	u.Clock = clustertime.New(clustertime.Config{Wall: u.Now, Monotonic: u.Now})
	u.Timeout = time.Minute
	u.Remote = link(func(m *Message) bool {
		if m.Kind == MsgSubmit {
			u.sent = append(u.sent, m.SubmittedSeq())
		}
		return true
	})
	return u
}

// ledBy sets the Client's leader, and answers the Client's greeting (its MsgHello) as that leader.
func (u *clientUnderTest) ledBy(name string, term uint64) {
	u.SetLeader(name, term)
	u.Receive(name, &Message{Kind: MsgHello, Group: u.Group, Term: term, seq: u.mu.greetings})
}

func (u *clientUnderTest) hand(name string, q replicate.Quorum) *Submission {
	s := &Submission{Ops: raftgroup.TakeOps(), Quorum: q, Done: func(o raftgroup.Outcome) {
		if o.Err != nil {
			name += ": " + o.Err.Error()
		}
		u.told = append(u.told, name)
	}}
	u.Submit(s)
	return s
}

func (u *clientUnderTest) done(from string, term uint64, ends ...Result) {
	u.Receive(from, &Message{Kind: MsgResults, Group: u.Group, Term: term, Results: ends})
}

func (u *clientUnderTest) expect(sent []uint64, told ...string) {
	u.t.Helper()
	if !slices.Equal(u.sent, sent) || !slices.Equal(u.told, told) {
		u.t.Errorf("the Client sent the submissions %v and completed %q, want %v and %q", u.sent, u.told, sent, told)
	}
	u.sent, u.told = nil, nil
}

func TestAWeaklyConfirmedSubmissionIsResubmitted(t *testing.T) {
	u := newClientUnderTest(t, 5)
	u.ledBy("b2", 1)
	u.hand("a", replicate.QuorumLeader)
	u.hand("b", 2)
	u.hand("c", replicate.QuorumAll)
	u.expect([]uint64{1, 2, 3})
	u.done("b2", 1, Result{Seq: 1}, Result{Seq: 2}, Result{Seq: 2})
	u.expect(nil, "a", "b")
	u.done("b2", 1, Result{Seq: 1, Index: 9})
	u.expect(nil)

	u.ledBy("b3", 2)
	u.expect([]uint64{2, 3})
	u.done("b2", 1, Result{Seq: 3, Index: 9}) // The previous leader's result is ignored.
	u.expect(nil)
	u.done("b3", 2, Result{Seq: 2}, Result{Seq: 2, Index: 10}, Result{Seq: 3, Index: 10})
	u.expect(nil, "c")
	if u.mu.submissions.unconfirmed != nil {
		t.Errorf("%d submissions are pending, want none", len(u.mu.submissions.unconfirmed))
	}
}

func TestWeakConfirmFromDeposedLeaderIsIgnored(t *testing.T) {
	u := newClientUnderTest(t, 3)
	u.ledBy("b2", 1)
	u.hand("a", replicate.QuorumLeader)
	u.ledBy("b3", 2)
	u.expect([]uint64{1, 1})
	u.done("b2", 1, Result{Seq: 1})
	u.weaklyConfirmed(1, 1)
	u.expect(nil)
}

func TestWeaklyConfirmedSubmissionDoesNotTimeOut(t *testing.T) {
	u := newClientUnderTest(t, 3)
	u.ledBy("b2", 1)
	u.hand("a", replicate.QuorumLeader)
	u.hand("b", replicate.QuorumMajority)
	u.done("b2", 1, Result{Seq: 1})
	u.expect([]uint64{1, 2}, "a")
	u.clock = u.clock.Add(time.Minute)
	u.Tick()
	u.expect(nil, fmt.Sprintf("b: %v", raftgroup.ErrPublishTimeout))
	u.hand("c", replicate.QuorumLeader)
	u.done("b2", 1, Result{Seq: 3})
	u.Stop(raftgroup.ErrStopping)
	u.expect([]uint64{3}, "c")
}

func TestOnlyQuorumsBelowTheMajorityAreWeak(t *testing.T) {
	for voters, weak := range map[int][]replicate.Quorum{1: {}, 2: {replicate.QuorumLeader}, 3: {replicate.QuorumLeader}, 4: {replicate.QuorumLeader, 2}, 5: {replicate.QuorumLeader, 2}} {
		u := newClientUnderTest(t, voters)
		for _, q := range []replicate.Quorum{replicate.QuorumLeader, replicate.QuorumMajority, replicate.QuorumAll, 2, 3, 4, 5} {
			if s := u.hand("", q); s.weak != slices.Contains(weak, q) {
				t.Errorf("quorum %d with %d voters: Weak is %v, want %v", q, voters, s.weak, !s.weak)
			}
		}
	}
}

// The Client sends a second MsgHello to a slow leader and repeats its call, so the leader answers
// the call twice. The leader takes back the delivery that was in its first answer.
func TestAReplyFromBeforeTheLastGreetingDoesNotCount(t *testing.T) {
	u := newClientUnderTest(t, 3)
	u.SetLeader("b2", 1)
	var got []entry.MessageID
	u.Get(5, 6, false, func(r GetReply) { got = append(got, r.Delivery.Message) })
	u.hand("a", replicate.QuorumLeader)
	u.clock = u.clock.Add(helloTimeout)
	u.Tick()
	u.expect([]uint64{1, 1})
	say := func(m Message) {
		m.Group, m.Term = u.Group, 1
		u.Receive("b2", &m)
	}
	reply := func(id entry.MessageID) Message {
		return Message{Kind: MsgReply, Call: 1, Deliveries: []queue.Delivery{{Queue: 5, Channel: 6, Message: id}}}
	}
	say(Message{Kind: MsgHello, seq: 1})
	u.clock = u.clock.Add(helloTimeout)
	u.Tick()
	u.expect(nil) // The timeout has doubled.
	say(reply(10))
	if got != nil || u.mu.state == accepted {
		t.Errorf("got messages %v in state %v, want no messages and any state other than 'accepted'", got, u.mu.state)
	}
	u.expect(nil)
	say(Message{Kind: MsgHello, seq: 2})
	say(reply(11))
	say(Message{Kind: MsgResults, Results: []Result{{Seq: 1}}})
	u.expect(nil, "a")
	if !slices.Equal(got, []entry.MessageID{11}) {
		t.Errorf("got messages %v, want [11]", got)
	}
}

func TestAResultCountsWhileTheClientGreetsAgain(t *testing.T) {
	u := newClientUnderTest(t, 3)
	u.ledBy("b2", 1)
	u.hand("first", replicate.QuorumMajority)
	u.LaneBroken("b2")
	u.LaneRestored("b2")
	u.done("b2", 1, Result{Seq: 1, Index: 5})
	u.expect([]uint64{1, 1}, "first")
	u.ledBy("b2", 1)
	u.done("b2", 1, Result{Seq: 1, Index: 6})
	u.expect(nil)
}

// lane is a function that acts as a Remote. It is called with each message, and always reports that
// it has room for more.
type link func(*Message) bool

func (l link) SendTo(_ string, _ byte, m *Message) bool { return l(m) }
func (link) HasRoom(string, int) bool                   { return true }

// Both the wait before the submission and the wait for the next leader count towards a delivery time.
func TestASubmissionThatWaitedKeepsItsDeliveryTime(t *testing.T) {
	u := newClientUnderTest(t, 3)
	var ops []byte
	for _, stamp := range []uint64{uint64(u.clock.Add(time.Minute).UnixMilli()), 0} {
		ops = queue.AppendEnqueue(queue.AppendDelay(ops, queue.Delay{For: time.Minute, Stamp: stamp}), []entry.QueueID{1}, 0)
	}
	var delays []time.Duration
	u.Remote = link(func(m *Message) bool {
		b, op := new(queue.Batch), new(queue.Op)
		if m.Kind == MsgSubmit {
			_ = b.Open(queue.AppendSubmission(queue.AppendBatch(nil, 0), 1, 1, m.SubmittedOps()))
			for b.NextSubmission(); b.NextOp(op); {
				delays = append(delays, op.Delay.For)
			}
		}
		return true
	})
	u.ledBy("b2", 1)
	u.clock = u.clock.Add(5 * time.Second)
	u.Submit(&Submission{Ops: ops, Delays: true})
	u.clock = u.clock.Add(time.Hour)
	u.ledBy("b3", 2)
	if want := []time.Duration{55 * time.Second, time.Minute, time.Millisecond, time.Minute}; !slices.Equal(delays, want) {
		t.Errorf("the leaders got the delays %v, want %v", delays, want)
	}
}
