package elect

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// lone wraps a single elector, whose peers the test simulates.
type lone struct {
	t   *testing.T
	now time.Time
	*Elector
	local LocalState
}

// newLone returns the elector of mirror b2 in a group of three brokers. The mirror's last entry has
// term 1 and index 100. Broker b1 is the leader in term 1.
func newLone(t *testing.T) *lone {
	t.Helper()
	e, err := New(Config{Group: 7, Self: "b2", Voters: []string{"b1", "b2", "b3"}, Jitter: func() float64 { return 0 }, BalanceLimiter: new(BalanceLimiter)}, start)
	if err != nil {
		t.Fatal(err)
	}
	l := &lone{t: t, now: start, Elector: e, local: LocalState{Term: 1, Leader: "b1", Last: entry.Position{Term: 1, Index: 100}}}
	e.PeerUp(l.now, "b1")
	e.PeerUp(l.now, "b3")
	e.SetState(l.now, l.local)
	e.Beat(l.now, "b1", Beat{Group: 7, Term: 1})
	l.take()
	return l
}

// take drains the actions. It returns sent messages separately from the other actions.
func (l *lone) take() (kinds []ActionKind, sent []Message) {
	for _, a := range l.Actions(nil) {
		if a.Kind == Send {
			sent = append(sent, a.Message)
		} else {
			kinds = append(kinds, a.Kind)
		}
	}
	return kinds, sent
}

// pass ticks the elector for the duration d. It returns the actions in the same form as lone.take.
func (l *lone) pass(d time.Duration) (kinds []ActionKind, sent []Message) {
	for end := l.now.Add(d); l.now.Before(end); {
		l.now = l.now.Add(10 * millisecond)
		l.Tick(l.now)
	}
	return l.take()
}

func (l *lone) missing(from string, index uint64) {
	l.Receive(l.now, from, Message{Kind: LeaderMissing, Group: 7, Term: 1, Round: 2, Last: entry.Position{Term: 1, Index: index}})
}

func (l *lone) want(kinds []ActionKind, want ...ActionKind) {
	l.t.Helper()
	if !slices.Equal(kinds, want) {
		l.t.Errorf("the actions are %v, want %v", kinds, want)
	}
}

func TestAMirrorThatHearsItsLeaderRefusesARound(t *testing.T) {
	l := newLone(t)
	l.pass(100 * millisecond)
	l.missing("b3", 100)
	kinds, sent := l.take()
	l.want(kinds)
	if len(sent) != 1 || sent[0].Kind != LeaderAlive || sent[0].Name != "b1" || sent[0].Term != 1 {
		t.Errorf("sent %+v, want one LeaderAlive for b1 in term 1", sent)
	}
}

func TestMirrorJoinsRoundBeforeLeaderTimeout(t *testing.T) {
	l := newLone(t)
	l.pass(200 * millisecond)
	l.missing("b3", 100)
	kinds, _ := l.take()
	l.want(kinds, ForgetLeader)
	if l.Status().Round != 2 {
		t.Errorf("the status is %+v, want round 2", l.Status())
	}
}

// b1 is lost, and b5 alone has its last entries. b5 wins term 2, but so slowly that the others have fenced
// term 3 by then. They must wait until b5 steps down and sends its position.
func TestARoundWaitsForALeaderThatItsFencesRefuse(t *testing.T) {
	l := newLone(t)
	if err := l.SetVoters(l.now, []string{"b1", "b2", "b3", "b4", "b5"}); err != nil {
		t.Fatal(err)
	}
	l.PeerDown(l.now, "b1")
	l.local = LocalState{Term: 2, Last: l.local.Last, Fence: 3, SmallestQuorum: 2}
	campaignsWithin := func(d time.Duration, b5Leads bool) (campaigns bool) {
		for range d / BeatInterval {
			l.SetState(l.now, l.local)
			for _, name := range []string{"b3", "b4"} {
				l.Receive(l.now, name, Message{Kind: LeaderMissing, Group: 7, Term: 2, Round: 3, Last: l.local.Last, Fenced: true})
			}
			if b5Leads {
				l.Beat(l.now, "b5", Beat{Group: 7, Term: 2})
			}
			kinds, _ := l.pass(BeatInterval)
			campaigns = campaigns || slices.Contains(kinds, Campaign)
		}
		return campaigns
	}
	if campaignsWithin(time.Second, false) || campaignsWithin(3*time.Second, true) || campaignsWithin(4*time.Second, false) {
		t.Error("b2 campaigned without b5's position, less than 5 s after it had heard b5")
	}
	if !campaignsWithin(2*time.Second, false) {
		t.Error("b2 did not campaign, although b5 has been silent for 6 s")
	}
}

func TestMirrorsCampaignInRankOrder(t *testing.T) {
	cases := []struct {
		what  string
		index uint64 // b3's last index; b2's last index is 100
		after time.Duration
		want  []ActionKind
	}{
		{"the mirror that is ahead campaigns", 99, 10 * millisecond, []ActionKind{ForgetLeader, Campaign}},
		{"the preferred mirror wins a tie", 100, 10 * millisecond, []ActionKind{ForgetLeader, Campaign}},
		{"the mirror that is behind waits", 101, 140 * millisecond, []ActionKind{ForgetLeader}},
		{"the mirror that is behind campaigns later", 101, 170 * millisecond, []ActionKind{ForgetLeader, Campaign}},
	}
	for _, c := range cases {
		t.Run(c.what, func(t *testing.T) {
			l := newLone(t)
			l.PeerDown(l.now, "b1")
			l.missing("b3", c.index)
			kinds, _ := l.pass(c.after)
			l.want(kinds, c.want...)
			if l.RefusesBelow() != 2 {
				t.Errorf("RefusesBelow() = %d, want 2", l.RefusesBelow())
			}
		})
	}
}

func TestACampaignIsRepeatedUntilALeaderIsKnown(t *testing.T) {
	l := newLone(t)
	l.PeerDown(l.now, "b1")
	campaigns := 0
	for range 10 {
		l.missing("b3", 100)
		kinds, _ := l.pass(50 * millisecond)
		campaigns += len(slices.DeleteFunc(kinds, func(k ActionKind) bool { return k != Campaign }))
	}
	if campaigns != 10 {
		t.Errorf("the mirror campaigned %d times in 500 ms, want 10", campaigns)
	}
	l.local = LocalState{Term: 2, Leader: "b3", Last: l.local.Last}
	l.SetState(l.now, l.local)
	l.take()
	kinds, sent := l.pass(150 * millisecond)
	l.want(kinds)
	if len(sent) > 0 {
		t.Errorf("sent %+v, want nothing once a leader is known", sent)
	}
}

func TestACandidateWaitsForItsVotesUnlessTheyAreSplit(t *testing.T) {
	for _, split := range []bool{false, true} {
		l := newLone(t)
		l.PeerDown(l.now, "b1")
		l.missing("b3", 100)
		l.pass(10 * millisecond)
		l.local.Role, l.local.Term, l.local.Leader = Candidate, 2, ""
		l.SetState(l.now, l.local)
		again := false
		for range 20 {
			l.Receive(l.now, "b3", Message{Kind: LeaderMissing, Group: 7, Term: 2, Round: 2, Last: l.local.Last, Campaigning: split})
			kinds, _ := l.pass(10 * millisecond)
			again = again || slices.Contains(kinds, Campaign)
		}
		if again != split {
			t.Errorf("the vote was split: %t; the candidate campaigned again: %t; want a new campaign if and only if the vote is split", split, again)
		}
	}
}

// Regression test: on an overloaded machine, votes arrived only after the candidate had started its
// next campaign, and a group had no leader for 15 s.
func TestACandidateWaitsLongerEachTimeForItsVotes(t *testing.T) {
	l := newLone(t)
	l.PeerDown(l.now, "b1")
	l.missing("b3", 100)
	l.pass(10 * millisecond)
	l.local.Role, l.local.Term, l.local.Leader = Candidate, 2, ""
	l.SetState(l.now, l.local)
	last := l.now
	var waits []time.Duration
	for range 700 {
		l.Receive(l.now, "b3", Message{Kind: LeaderMissing, Group: 7, Term: 2, Round: 2, Last: l.local.Last})
		if kinds, _ := l.pass(10 * millisecond); slices.Contains(kinds, Campaign) {
			waits = append(waits, l.now.Sub(last).Round(50*millisecond))
			last = l.now
		}
	}
	want := []time.Duration{250 * millisecond, 500 * millisecond, time.Second, 2 * time.Second, 2 * time.Second}
	if !slices.Equal(waits, want) {
		t.Errorf("the intervals between campaigns are %v, want %v", waits, want)
	}
}

func TestBeatInFlightAtRouteLossIsIgnored(t *testing.T) {
	l := newLone(t)
	l.PeerDown(l.now, "b1")
	l.take()
	l.Beat(l.now.Add(10*millisecond), "b1", Beat{Group: 7, Term: 1})
	if l.Status().Round == 0 {
		t.Error("a stale heartbeat ended the election round")
	}
	l.pass(60 * millisecond)
	l.Beat(l.now, "b1", Beat{Group: 7, Term: 1})
	if v := l.Status(); v.Round != 0 || v.Leader != "b1" || l.RefusesBelow() != 0 {
		t.Errorf("the status is %+v, want no round, leader b1 and no refused terms", v)
	}
}

func TestMirrorOpensNoRoundRightAfterItsOwnPause(t *testing.T) {
	l := newLone(t)
	l.now = l.now.Add(time.Hour)
	l.Tick(l.now)
	kinds, sent := l.take()
	l.want(kinds)
	if len(sent) > 0 {
		t.Errorf("sent %+v, want nothing right after the pause", sent)
	}
	// Messages that queued up during the pause are stale.
	l.missing("b3", 100)
	if l.Status().Round != 0 {
		t.Error("the mirror joined a round from before its pause")
	}
	l.pass(310 * millisecond)
	if l.Status().Round == 0 {
		t.Error("the mirror opened no round although the leader stayed silent")
	}
}

func TestBeatsWithWrongTermOrSenderAreIgnored(t *testing.T) {
	l := newLone(t)
	for range 40 {
		l.pass(10 * millisecond)
		l.Beat(l.now, "b3", Beat{Group: 7, Term: 1}) // b3 is not the leader
		l.Beat(l.now, "b1", Beat{Group: 7, Term: 0})
		l.Beat(l.now, "b1", Beat{Group: 8, Term: 1})
		l.Beat(l.now, "b9", Beat{Group: 7, Term: 9}) // not a member
	}
	if l.Status().Round == 0 {
		t.Error("no election round is open, want one because the invalid heartbeats must be ignored")
	}
}

func TestAMirrorWhoseDiskHangsRanksLast(t *testing.T) {
	l := newLone(t)
	l.local.OldestWrite = l.now.Add(-time.Second)
	l.SetState(l.now, l.local)
	l.PeerDown(l.now, "b1")
	l.missing("b3", 90)
	kinds, sent := l.pass(140 * millisecond)
	l.want(kinds, ForgetLeader)
	if len(sent) == 0 || !sent[0].Unfit {
		t.Errorf("sent %+v, want a position marked as unfit", sent)
	}
}

func TestALearnerOnlyListens(t *testing.T) {
	l := newLone(t)
	if err := l.SetVoters(l.now, []string{"b1", "b3"}); err != nil {
		t.Fatal(err)
	}
	l.PeerDown(l.now, "b1")
	l.missing("b3", 100)
	kinds, sent := l.pass(time.Second)
	l.want(kinds)
	if len(sent) > 0 {
		t.Errorf("the learner sent %+v, want nothing", sent)
	}
}

// led makes b2 the leader of term 2, with both mirrors caught up.
func (l *lone) led() {
	l.local = LocalState{
		Role: Leader, Term: 2, Leader: "b2", Last: entry.Position{Term: 2, Index: 200},
		Mirrors: []Mirror{{"b1", 200, true}, {"b3", 199, true}},
	}
	l.SetState(l.now, l.local)
	l.take()
}

// lead ticks the elector in the role of leader, until it transfers leadership or the duration d has
// passed. It returns the elapsed time, and whether there was a transfer.
func (l *lone) lead(d time.Duration) (at time.Duration, transferred bool) {
	began := l.now
	for l.now.Sub(began) < d {
		l.SetState(l.now, l.local)
		if kinds, _ := l.pass(50 * millisecond); slices.Contains(kinds, TransferLeader) {
			return l.now.Sub(began), true
		}
	}
	return d, false
}

func TestLeadershipGoesToThePreferredBrokerAfterAWhile(t *testing.T) {
	l := newLone(t)
	l.led()
	if at, ok := l.lead(time.Minute); !ok || at < 10*time.Second || at > 11*time.Second {
		t.Errorf("transferred = %t after %v, want a transfer to the preferred broker after 10 to 11s", ok, at)
	}
	// The simulated preferred broker does not take over. The retry must wait for the cooldown.
	if at, ok := l.lead(time.Minute); !ok || at < 9*time.Second {
		t.Errorf("transferred = %t after %v, want a retry after at least 9s", ok, at)
	}
}

func TestNoTransferWhilePreferredBrokerLags(t *testing.T) {
	l := newLone(t)
	l.led()
	l.local.Mirrors[0].Match = 10
	if at, ok := l.lead(time.Minute); ok {
		t.Errorf("transferred after %v, want no transfer to a lagging broker", at)
	}
	l.local.Mirrors[0].Match = 190
	if at, ok := l.lead(time.Minute); !ok || at < 3*time.Second || at > 4*time.Second {
		t.Errorf("transferred = %t after %v, want a transfer 3 to 4s after the broker has caught up", ok, at)
	}
}

func TestTheBalanceCooldownGrowsWithEachLoss(t *testing.T) {
	l := newLone(t)
	for range 3 {
		l.voter("b1").losses++
	}
	l.voter("b1").lostAt = l.now
	l.led()
	if at, ok := l.lead(time.Minute); !ok || at < 40*time.Second {
		t.Errorf("transferred = %t after %v, want a transfer after at least 40s", ok, at)
	}
}

func TestBalanceLimiterAllowsOneTransferPerInterval(t *testing.T) {
	g := new(BalanceLimiter)
	if !g.take(start) || g.take(start.Add(balanceInterval-1)) || !g.take(start.Add(balanceInterval)) {
		t.Error("the limiter should allow exactly one transfer per balanceInterval")
	}
}

func TestHandOverRetriesWithTheNextMirror(t *testing.T) {
	l := newLone(t)
	l.led()
	l.HandOver(l.now)
	var to []string
	for range 40 {
		l.SetState(l.now, l.local)
		for _, a := range l.Actions(nil) {
			if a.Kind == TransferLeader {
				to = append(to, a.To)
			}
		}
		l.now = l.now.Add(20 * millisecond)
		l.Tick(l.now)
	}
	if len(to) < 3 || to[0] != "b1" || to[1] != "b3" {
		t.Errorf("transferred leadership to %v, want b1, then b3, then more attempts", to)
	}
	if l.HandedOver() {
		t.Error("HandedOver is true although no mirror took over")
	}
}

func TestTransferTo(t *testing.T) {
	l := newLone(t)
	if err := l.TransferTo(l.now, "b3"); !errors.Is(err, errTransfer) {
		t.Errorf("TransferTo on a mirror returned %v, want ErrTransfer", err)
	}
	l.led()
	if err := l.TransferTo(l.now, "b9"); !errors.Is(err, errTransfer) {
		t.Errorf("TransferTo a non-member returned %v, want ErrTransfer", err)
	}
	if err := l.TransferTo(l.now, "b2"); err != nil {
		t.Error(err)
	}
	if err := l.TransferTo(l.now, "b3"); err != nil {
		t.Error(err)
	}
	kinds, sent := l.take()
	l.want(kinds, TransferLeader)
	if len(sent) != 2 || sent[0].Kind != Transferring || sent[0].Name != "b3" || sent[0].Reason != Ordered {
		t.Errorf("sent %+v, want two announcements of an ordered transfer to b3", sent)
	}
	l.PeerDown(l.now, "b1")
	if err := l.TransferTo(l.now, "b1"); !errors.Is(err, errTransfer) {
		t.Errorf("TransferTo a dead broker returned %v, want ErrTransfer", err)
	}
}

func TestMirrorRecordsPromotionWithOrWithoutLeaderReport(t *testing.T) {
	for _, told := range []bool{true, false} {
		l := newLone(t)
		l.PeerDown(l.now, "b1")
		l.take()
		l.local.Term, l.local.Leader = 2, "b3"
		l.SetState(l.now, l.local)
		if told {
			l.Receive(l.now, "b3", Message{Kind: Elected, Group: 7, Term: 2, Reason: Gone, Name: "b3", Promotion: &Promotion{
				Group: 7, From: "b1", To: "b3", Term: 2, Reason: Gone, Clean: false,
			}})
		} else {
			for range 25 {
				l.Beat(l.now, "b3", Beat{Group: 7, Term: 2})
				l.now = l.now.Add(10 * millisecond)
			}
		}
		var promotions []Promotion
		for _, a := range l.Actions(nil) {
			if a.Kind == Promoted {
				promotions = append(promotions, *a.Promotion)
			}
		}
		if len(promotions) != 1 || promotions[0].From != "b1" || promotions[0].To != "b3" || promotions[0].Clean == told || promotions[0].Reason != Gone {
			t.Errorf("the leader's report was received: %t; the promotions are %+v, want one promotion from b1 to b3 with reason Gone, which is unclean only if the report was received", told, promotions)
		}
	}
}

func TestHistoryKeepsNewestPromotions(t *testing.T) {
	h := NewHistory(3)
	for term := range uint64(5) {
		h.Add(Promotion{Term: term, Clean: term > 0})
	}
	kept := h.Promotions()
	if len(kept) != 3 || kept[0].Term != 2 || kept[2].Term != 4 {
		t.Errorf("the history holds %+v, want terms 2 to 4", kept)
	}
	if total, unclean := h.Counts(); total != 5 || unclean != 1 {
		t.Errorf("Counts() = %d, %d, want 5, 1", total, unclean)
	}
}

func TestAConfigurationIsChecked(t *testing.T) {
	jitter := func() float64 { return 0 }
	for _, c := range []Config{
		{Voters: []string{"a"}, Jitter: jitter},
		{Self: "a", Jitter: jitter},
		{Self: "a", Voters: []string{"a", "a"}, Jitter: jitter},
		{Self: "a", Voters: []string{"a", ""}, Jitter: jitter},
		{Self: "a", Voters: []string{"a"}},
	} {
		if _, err := New(c, start); !errors.Is(err, errConfig) {
			t.Errorf("New(%+v) returned %v, want ErrConfig", c, err)
		}
	}
}

func TestALoneVoterCampaigns(t *testing.T) {
	e, err := New(Config{Self: "a", Voters: []string{"a"}, Jitter: func() float64 { return 0 }}, start)
	if err != nil {
		t.Fatal(err)
	}
	l := &lone{t: t, now: start, Elector: e}
	kinds, _ := l.pass(310 * millisecond)
	l.want(kinds, Campaign)
}

func BenchmarkTickOfAMirror(b *testing.B) {
	e, _ := New(Config{Self: "b2", Voters: []string{"b1", "b2", "b3"}, Jitter: func() float64 { return 0 }}, start)
	b.ReportAllocs()
	for b.Loop() {
		e.SetState(start, LocalState{Term: 1, Leader: "b1"})
		e.Beat(start, "b1", Beat{Term: 1})
		e.Tick(start)
	}
}

// Regression test: if the election round got a new number after the campaign, the winner reported
// only the log positions received since the renumbering, and marked the promotion as clean.
func TestPromotionReportsPositionsFromCampaignTime(t *testing.T) {
	l := newLone(t)
	l.PeerDown(l.now, "b1")
	l.missing("b3", 90)
	if kinds, _ := l.pass(50 * millisecond); !slices.Contains(kinds, Campaign) {
		t.Fatalf("the actions are %v, want a campaign", kinds)
	}
	l.Receive(l.now, "b3", Message{Kind: LeaderMissing, Group: 7, Term: 2, Round: 3, Last: entry.Position{Term: 1, Index: 95}})
	l.local = LocalState{Term: 2, Leader: "b2", Role: Leader, Last: l.local.Last}
	l.SetState(l.now, l.local)
	for _, a := range l.Actions(nil) {
		if a.Kind != Promoted {
			continue
		}
		if p := a.Promotion.Positions; len(p) != 2 || p[1].Broker != "b3" || p[1].Position.Index != 90 {
			t.Errorf("the promotion is %+v, want two positions, with b3 second at index 90", a.Promotion)
		}
		return
	}
	t.Error("the elector reported no promotion")
}
