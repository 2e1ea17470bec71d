package gateway

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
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
	u.Remote = link(func(m groupmsg.Message) bool {
		if submit, isSubmit := m.Body.(*groupmsg.Submit); isSubmit {
			u.sent = append(u.sent, submit.Seq)
		}
		return true
	})
	return u
}

// ledBy sets the Client's leader, and answers the Client's greeting (its Hello) as that leader.
func (u *clientUnderTest) ledBy(name string, term uint64) {
	u.SetLeader(name, term)
	u.hear(name, term, groupmsg.Accepted{Greeting: u.mu.link.greetings})
}

func (u *clientUnderTest) hear(from string, term uint64, b groupmsg.Body) {
	u.Receive(from, groupmsg.Message{Group: u.Group, Term: term, Body: b})
}

func (u *clientUnderTest) hearReply(from string, term, call uint64, r *groupmsg.Reply) {
	u.Receive(from, groupmsg.Message{Group: u.Group, Term: term, Call: call, Body: r})
}

func appliedAt(seq, index uint64) groupmsg.Result {
	return groupmsg.Result{Seq: seq, Outcome: raftgroup.Outcome{Index: index}}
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

func (u *clientUnderTest) done(from string, term uint64, ends ...groupmsg.Result) {
	u.hear(from, term, groupmsg.Results(ends))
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
	u.done("b2", 1, groupmsg.Result{Seq: 1}, groupmsg.Result{Seq: 2}, groupmsg.Result{Seq: 2})
	u.expect(nil, "a", "b")
	u.done("b2", 1, appliedAt(1, 9))
	u.expect(nil)

	u.ledBy("b3", 2)
	u.expect([]uint64{2, 3})
	u.done("b2", 1, appliedAt(3, 9)) // The previous leader's result is ignored.
	u.expect(nil)
	u.done("b3", 2, groupmsg.Result{Seq: 2}, appliedAt(2, 10), appliedAt(3, 10))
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
	u.done("b2", 1, groupmsg.Result{Seq: 1})
	u.confirm(report{term: 1, seq: 1})
	u.expect(nil)
}

func TestWeaklyConfirmedSubmissionDoesNotTimeOut(t *testing.T) {
	u := newClientUnderTest(t, 3)
	u.ledBy("b2", 1)
	u.hand("a", replicate.QuorumLeader)
	u.hand("b", replicate.QuorumMajority)
	u.done("b2", 1, groupmsg.Result{Seq: 1})
	u.expect([]uint64{1, 2}, "a")
	u.clock = u.clock.Add(time.Minute)
	u.Tick()
	u.expect(nil, fmt.Sprintf("b: %v", raftgroup.ErrPublishTimeout))
	u.hand("c", replicate.QuorumLeader)
	u.done("b2", 1, groupmsg.Result{Seq: 3})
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

// The Client sends a second Hello to a slow leader and repeats its call, so the leader answers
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
	reply := func(id entry.MessageID) {
		u.hearReply("b2", 1, 1, groupmsg.Got{Deliveries: []queue.Delivery{{Queue: 5, Channel: 6, Message: id}}}.Reply())
	}
	u.hear("b2", 1, groupmsg.Accepted{Greeting: 1})
	u.clock = u.clock.Add(helloTimeout)
	u.Tick()
	u.expect(nil) // The timeout has doubled.
	reply(10)
	if got != nil || u.mu.link.state == accepted {
		t.Errorf("got messages %v in state %v, want no messages and any state other than 'accepted'", got, u.mu.link.state)
	}
	u.expect(nil)
	u.hear("b2", 1, groupmsg.Accepted{Greeting: 2})
	reply(11)
	u.done("b2", 1, groupmsg.Result{Seq: 1})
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
	u.done("b2", 1, appliedAt(1, 5))
	u.expect([]uint64{1, 1}, "first")
	u.ledBy("b2", 1)
	u.done("b2", 1, appliedAt(1, 6))
	u.expect(nil)
}

// lane is a function that acts as a Remote. It is called with each message, and always reports that
// it has room for more.
type link func(groupmsg.Message) bool

func (l link) SendTo(_ string, _ byte, m groupmsg.Message) bool { return l(m) }
func (link) HasRoom(string, int) bool                           { return true }

// Both the wait before the submission and the wait for the next leader count towards a delivery time.
func TestASubmissionThatWaitedKeepsItsDeliveryTime(t *testing.T) {
	u := newClientUnderTest(t, 3)
	var ops []byte
	for _, stamp := range []uint64{uint64(u.clock.Add(time.Minute).UnixMilli()), 0} {
		ops = queue.AppendEnqueue(queue.AppendDelay(ops, queue.Delay{For: time.Minute, Stamp: stamp}), []entry.QueueID{1}, 0)
	}
	var delays []time.Duration
	u.Remote = link(func(m groupmsg.Message) bool {
		b, op := new(queue.Batch), new(queue.Op)
		if submit, isSubmit := m.Body.(*groupmsg.Submit); isSubmit {
			_ = b.Open(queue.AppendSubmission(queue.AppendBatch(nil, 0), 1, 1, submit.Ops))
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

func TestAMirrorConfirmsOnlyWhatItsCommitProves(t *testing.T) {
	acks := []groupmsg.Settlement{{Channel: 1, Queue: 1}}
	for name, c := range map[string]struct {
		Submission
		session              entry.SessionID
		term                 uint64
		wantedVoters, voters int
		confirms             bool
	}{
		"a publish":            {Submission{WantsConfirm: true}, 7, 1, 3, 3, true},
		"without a confirm":    {Submission{}, 7, 1, 3, 3, false},
		"with acks":            {Submission{WantsConfirm: true, Settlements: acks}, 7, 1, 3, 3, false},
		"for all replicas":     {Submission{WantsConfirm: true, Quorum: replicate.QuorumAll}, 7, 1, 3, 3, false},
		"of another broker":    {Submission{WantsConfirm: true}, 8, 1, 3, 3, false},
		"of another term":      {Submission{WantsConfirm: true}, 7, 2, 3, 3, false},
		"a voter is missing":   {Submission{WantsConfirm: true}, 7, 1, 3, 2, false},
		"five should be there": {Submission{WantsConfirm: true}, 7, 1, 5, 3, false},
	} {
		u := newClientUnderTest(t, c.wantedVoters)
		u.ledBy("b2", 1)
		confirmed := false
		c.Done = func(raftgroup.Outcome) { confirmed = true }
		u.Submit(&c.Submission)
		u.AppliedAtMirror(c.term, c.voters, &queue.Result{Session: c.session, Seq: 1}, 9)
		if confirmed != c.confirms {
			t.Errorf("BROKEN PROMISE: %s: the mirror confirms: %t, want %t", name, confirmed, c.confirms)
		}
	}
}
