package replicate

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// cluster is a group whose members exchange messages only when the test says so.
type cluster []*member

func newCluster(t *testing.T, size int, config Config) cluster {
	t.Helper()
	seedRaft(t, 1)
	for id := range size {
		config.Voters = append(config.Voters, uint64(id+1))
	}
	var c cluster
	for _, config.ID = range config.Voters {
		c = append(c, newMember(config))
	}
	return c
}

// exchange flushes the given members (all by default) and delivers messages among them until none
// is left. Messages to other members are lost.
func (c cluster) exchange(t *testing.T, among ...uint64) {
	t.Helper()
	for moved := true; moved; {
		moved = false
		for _, from := range c {
			if len(among) > 0 && !slices.Contains(among, from.config.ID) {
				continue
			}
			flush(t, from)
			sent := from.sent
			from.sent = nil
			for _, message := range sent {
				if to := message.GetTo(); len(among) == 0 || slices.Contains(among, to) {
					moved = true
					testsupport.Must(t, c[to-1].node.Step(transmit(message)))
				}
			}
		}
	}
}

// elect makes the first member lead.
func (c cluster) elect(t *testing.T, among ...uint64) *member {
	t.Helper()
	for _, m := range c {
		testsupport.Must(t, m.node.ForgetLeader())
	}
	testsupport.Must(t, c[0].node.Campaign())
	c.exchange(t, among...)
	if s := c[0].node.Status(); s.Role != Leader {
		t.Fatalf("the status is %+v, want a leader", s)
	}
	return c[0]
}

func TestProposeReturnsEntryIndex(t *testing.T) {
	c := newCluster(t, 3, Config{})
	leader := c.elect(t)
	want := map[uint64]string{}
	for i := range 20 {
		payload := fmt.Sprint(i)
		index, err := leader.node.Propose([]byte(payload))
		testsupport.Must(t, err)
		want[index] = payload
		if i%3 == 0 {
			if err := leader.node.ProposeConfChange(&raftpb.ConfChange{Type: raftpb.ConfChangeUpdateNode.Enum(), NodeId: new(uint64(2))}); err != nil {
				t.Fatal(err)
			}
		}
		if i%4 == 0 {
			c.exchange(t)
		}
	}
	c.exchange(t)
	for index, payload := range want {
		if got := string(leader.applied[index-1].Payload); got != payload {
			t.Errorf("entry %d is %q, want %q", index, got, payload)
		}
	}
	if len(want) != 20 {
		t.Errorf("Propose returned %d distinct indexes for 20 proposals, want 20", len(want))
	}
}

// A removed voter with a longer log than the last voter's would block that voter's election.
func TestTheSecondVoterGetsNoEntryAfterItsRemoval(t *testing.T) {
	c := newCluster(t, 2, Config{})
	leader := c.elect(t)
	removal := &raftpb.ConfChange{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: new(uint64(2))}
	testsupport.Must(t, leader.node.ProposeConfChange(removal))
	_, err := leader.node.Propose([]byte("early"))
	testsupport.ExpectError(t, "a proposal during the removal", err, errBusy)
	testsupport.ExpectError(t, "the repeated removal", leader.node.ProposeConfChange(removal), errBusy)
	c.exchange(t)
	index, err := leader.node.Propose([]byte("late"))
	testsupport.Must(t, err)
	c.exchange(t)
	if applied, removed := leader.position().Index, c[1].node.Status().Last.Index; applied != index || removed != index-1 {
		t.Errorf("the leader has applied entry %d, and the removed voter's log ends at %d; want %d and %d", applied, removed, index, index-1)
	}
}

// A candidate may win with the other members' votes before its own vote and entries are synced.
func TestLeaderCountsItsOwnDiskOnlyAfterASync(t *testing.T) {
	c := newCluster(t, 5, Config{})
	c.elect(t)
	second := c[1]
	testsupport.Must(t, second.node.Step(appendOfLeader(1, 2, 1, 1, 1, Entry{Term: 1, Index: 2, Payload: []byte("a")})))
	for _, m := range c[1:] {
		_ = m.node.ForgetLeader()
	}
	if err := second.advance(); err != nil { // The log gets the write, but never syncs it.
		t.Fatal(err)
	}
	testsupport.Must(t, second.node.Campaign())
	for range 10 {
		testsupport.Must(t, second.advance())
		sent := second.sent
		second.sent = nil
		for _, message := range sent {
			if to := c[message.GetTo()-1]; to.config.ID > 2 {
				_ = to.node.Step(transmit(message))
				flush(t, to)
				for _, answer := range to.sent {
					_ = second.node.Step(transmit(answer))
				}
				to.sent = nil
			}
		}
	}
	s := second.node.Status()
	if s.Role != Leader || s.InFlightWrites == 0 {
		t.Fatalf("the status is %+v, want a leader with writes in flight", s)
	}
	// Members 3, 4 and 5 have all entries. On member 2's own disk, the log ends at index 1.
	if got := []uint64{second.node.quorums.match(3), second.node.quorums.match(4), second.node.ConfirmedIndex(QuorumLeader)}; !slices.Equal(got, []uint64{3, 1, s.Commit}) {
		t.Errorf("Match(3), Match(4) and ConfirmedIndex are %v, want 3, 1 and the commit index of %+v", got, s)
	}
	second.log.sync(-1)
	second.complete()
	if second.node.quorums.match(4) != 3 {
		t.Errorf("Match(4) = %d, want 3", second.node.quorums.match(4))
	}
}

func appendOfLeader(from, to, term, prevTerm, prevIndex uint64, entries ...Entry) *raftpb.Message {
	m := appendOf(term, prevTerm, prevIndex, prevIndex, entries...)
	m.From, m.To = &from, &to
	return m
}

// This is figure 8 of the Raft paper (section 5.4.2) for a quorum of two out of five. The notation
// for an entry is term/index. Member 5 may hold entry 2/2, and could then win an election against
// the members whose logs end with entry 1/2. So a leader of term 3 must not confirm entry 1/2 until
// an entry of term 3 is on two disks.
func TestCopiesAloneDoNotConfirmEntryOfEarlierTerm(t *testing.T) {
	c := newCluster(t, 5, Config{MaxMessage: 1})
	one, two, five := c[0], c[1], c[4]
	one.log.entries = []Entry{{Term: 1, Index: 1}, {Term: 1, Index: 2, Payload: []byte("a")}}
	one.log.state = &HardState{Term: 2}
	two.log.entries, five.log.entries = one.log.entries[:1:1], []Entry{{Term: 1, Index: 1}, {Term: 2, Index: 2, Payload: []byte("b")}}
	five.log.state = &HardState{Term: 2, Vote: 5}
	for _, m := range c {
		testsupport.Must(t, m.start())
	}
	testsupport.Must(t, one.node.Campaign())
	for one.node.quorums.match(2) < 2 { // member 2 takes one entry at a time
		for _, m := range c[:4] {
			flush(t, m)
			sent := m.sent
			m.sent = nil
			for _, message := range sent {
				if to := message.GetTo(); to <= 2 || (message.GetType() != raftpb.MsgApp && to < 5) {
					_ = c[to-1].node.Step(transmit(message))
				}
			}
		}
	}
	if s := one.node.Status(); s.Term != 3 || two.log.last() != (entry.Position{Term: 1, Index: 2}) || one.node.ConfirmedIndex(2) != s.Commit || s.Commit != 0 {
		t.Errorf("status %+v, member 2 ends at %v, confirmed index %d; want term 3 with commit 0, member 2 ending at 1/2, and confirmed index 0", s, two.log.last(), one.node.ConfirmedIndex(2))
	}
	c.exchange(t, 1, 2)
	if got := one.node.ConfirmedIndex(2); got != 0 {
		t.Errorf("with entry 3/3 on two disks and nothing of term 3 committed, the confirmed index is %d, want 0", got)
	}
	one.node.Tick() // An append to member 3 was lost, and the tick makes the leader retry.
	c.exchange(t, 1, 2, 3)
	_, err := one.node.Propose([]byte("c"))
	testsupport.Must(t, err)
	c.exchange(t, 1, 2)
	if got := one.node.ConfirmedIndex(2); got != 4 {
		t.Errorf("with entry 3/4 on two disks, the confirmed index is %d, want 4", got)
	}
}

func TestALongReplayIsAppliedInPieces(t *testing.T) {
	m := sole(t, Config{MaxApply: 1000})
	for range 100 {
		propose(t, m, strings.Repeat("x", 300))
		flush(t, m)
	}
	testsupport.Must(t, m.start())
	pieces := 0
	for {
		before := len(m.applied)
		more, err := m.node.Advance(m.apply)
		testsupport.Must(t, err)
		if len(m.applied)-before > 4 {
			t.Errorf("%d entries of 300 bytes were applied at once with MaxApply 1000, want at most 4", len(m.applied)-before)
		}
		pieces++
		if !more {
			break
		}
	}
	if pieces < 25 || m.node.Status().Role != Candidate {
		t.Errorf("the replay took %d pieces and left status %+v, want at least 25 and a candidate", pieces, m.node.Status())
	}
	flush(t, m)
	if m.node.Status().Role != Leader {
		t.Errorf("the status is %+v, want a leader", m.node.Status())
	}
}

func TestTheLogIsRetainedForMirrorsWithinBounds(t *testing.T) {
	c := newCluster(t, 3, Config{RetainReachable: 1 << 20, RetainUnreachable: 256 << 10, RetainFollower: 128 << 10, MaxMessage: 64 << 10})
	leader := c.elect(t)
	payload := strings.Repeat("x", 32<<10-entryOverhead)
	write := func(n int, among ...uint64) {
		for range n {
			propose(t, leader, payload)
			c.exchange(t, among...)
		}
	}
	check := func(what string, m *member, want uint64) {
		t.Helper()
		if got := m.node.RetainFrom(); got+2 < want || got > want+2 { // sizes are accurate to 64 KiB
			t.Errorf("%s: RetainFrom() = %d, want about %d", what, got, want)
		}
	}
	write(4)
	check("all members are up to date", leader, 5)
	check("a mirror keeps all of a short log", c[1], 0)
	write(4, 1, 2)
	check("member 3 lags", leader, 5)
	write(12, 1, 2)
	leader.node.ticks += electionTick
	leader.node.contacts.last[2] = contact{tick: leader.node.ticks, term: 1}
	check("member 3 is unreachable", leader, 21-8)
	check("a mirror keeps only the tail of a long log", c[1], 21-4)
	leader.node.contacts.last[3] = contact{tick: leader.node.ticks, term: 1}
	check("member 3 responds again", leader, 5)
	leader.node.Transfers().Started(3, entry.Position{Term: 1, Index: 10})
	check("a checkpoint is being sent to member 3", leader, 10)
	leader.node.Transfers().Ended(3)
	check("member 3 still lags after the transfer", leader, 5)
}

// A learner that was just added gets a checkpoint, is made a voter, and then counts towards quorums.
func TestANewMemberBeginsWithACheckpoint(t *testing.T) {
	c := newCluster(t, 1, Config{})
	one := c[0]
	flush(t, one)
	propose(t, one, "a", "b")
	flush(t, one)
	one.checkpoint(2)
	one.node.Checkpointed(one.log.floor)
	stale := one.log.newest()

	config := one.config
	config.ID = 2
	two := newMember(config)
	c = append(c, two)
	learn := &raftpb.ConfChange{Type: raftpb.ConfChangeAddLearnerNode.Enum(), NodeId: new(uint64(2))}
	testsupport.Must(t, one.node.ProposeConfChange(learn))
	c.exchange(t)
	one.node.Tick()
	c.exchange(t)
	if behind := one.node.Transfers().Needed(nil); !slices.Equal(behind, []uint64{2}) {
		t.Fatalf("Needed() = %v, want [2]; mirrors %+v", behind, one.node.Mirrors(nil))
	}
	_, err := two.node.Install(stale.at, stale.members, nil)
	testsupport.ExpectError(t, "installing a checkpoint from before the member was added", err, ErrMembers)
	one.checkpoint(uint64(len(one.applied)))
	if adopted, err := two.install(one.log.newest()); !adopted || err != nil {
		t.Fatalf("install returned %t, %v, want the checkpoint adopted", adopted, err)
	}
	one.node.Transfers().Started(2, one.log.floor)
	if behind := one.node.Transfers().Needed(nil); len(behind) > 0 {
		t.Errorf("Needed() = %v during the transfer, want none", behind)
	}
	c.exchange(t)
	one.node.Transfers().Ended(2)
	if behind := one.node.Transfers().Needed(nil); len(behind) > 0 || one.node.quorums.match(2) != 0 {
		t.Fatalf("Needed() = %v and Match(2) = %d, want none and 0", behind, one.node.quorums.match(2))
	}
	testsupport.Must(t, one.node.ProposeConfChange(addVoter(2)))
	c.exchange(t)
	one.node.Tick()
	c.exchange(t)
	propose(t, one, "c")
	c.exchange(t)
	last := one.node.Status().Last.Index
	if m := two.node.Members(); !slices.Equal(m.Voters, []uint64{1, 2}) || one.node.ConfirmedIndex(QuorumAll) != last || !m.Has(2) || m.Has(3) {
		t.Errorf("the members are %+v and QuorumAll confirms %d, want voters 1 and 2, and index %d", m, one.node.ConfirmedIndex(QuorumAll), last)
	}
	if err := two.start(); err != nil || !two.node.Members().Has(2) {
		t.Errorf("after a restart the members are %+v (error %v), want member 2 included", two.node.Members(), err)
	}
}

func TestAFailedInstallStopsTheMember(t *testing.T) {
	c := newCluster(t, 3, Config{})
	leader := c.elect(t, 1, 2)
	propose(t, leader, "a")
	c.exchange(t, 1, 2)
	leader.checkpoint(2)
	if adopted, err := c[2].install(leader.log.newest()); !adopted || err != nil {
		t.Fatalf("install returned %t, %v, want the checkpoint adopted", adopted, err)
	}
	_, err := c[2].node.Install(entry.Position{Term: 1, Index: 2}, leader.node.Members(), nil)
	testsupport.ExpectError(t, "a second Install", err, ErrInstalling)
	// Appends that arrive meanwhile wait for the checkpoint.
	testsupport.Must(t, c[2].node.Step(appendOfLeader(1, 3, 1, 1, 2, Entry{Term: 1, Index: 3, Payload: []byte("b")})))
	if err := c[2].advance(); err != nil || len(c[2].log.waiting) != 1 || len(c[2].sent) != 0 {
		t.Errorf("advance returned %v with %d writes pending and %d messages sent, want nil, 1 and 0", err, len(c[2].log.waiting), len(c[2].sent))
	}
	broken := errors.New("broken")
	c[2].node.Installed(broken)
	if err := c[2].advance(); !errors.Is(err, broken) || !errors.Is(err, errFailed) {
		t.Errorf("advance returned %v, want ErrFailed with the error of the install", err)
	}
}

func TestAFailedMemberDoesNothing(t *testing.T) {
	m := sole(t, Config{})
	m.node.Completed(Completion{Err: errors.New("EIO")})
	n := m.node
	n.Fence(9)
	n.ReportUnreachable(1)
	n.Paused()
	n.Transfers().Ended(1)
	n.Installed(nil)
	for name, err := range map[string]error{
		"forget": n.ForgetLeader(), "raise": n.RaiseTerm(9), "transfer": n.TransferLeader(2), "campaign": n.Campaign(),
	} {
		testsupport.ExpectError(t, name, err, errFailed)
	}
	_, err := n.Offer(entry.Position{})
	testsupport.ExpectError(t, "Offer", err, errFailed)
	_, err = n.Install(entry.Position{}, Members{}, nil)
	testsupport.ExpectError(t, "Install", err, errFailed)
	if n.ConfirmedIndex(QuorumLeader)+n.quorums.match(1) != 0 || len(n.Transfers().Needed(nil))+len(n.Mirrors(nil)) != 0 {
		t.Error("the failed member still acts as a leader")
	}
}

func TestMirrorsReportsProgress(t *testing.T) {
	c := newCluster(t, 3, Config{})
	leader := c.elect(t)
	propose(t, leader, "a")
	c.exchange(t, 1, 2)
	want := "[{2 false 2 3 true false} {3 false 1 3 true false}]"
	if got := fmt.Sprint(leader.node.Mirrors(nil)); got != want {
		t.Errorf("Mirrors() = %v, want %v", got, want)
	}
}

// In raft, a follower forwards a transfer request to its leader. A former leader must not do so.
func TestALeaderThatHasJustSteppedDownTransfersNothing(t *testing.T) {
	c := newCluster(t, 3, Config{})
	leader := c.elect(t)
	testsupport.Must(t, leader.node.Step(appendOfLeader(3, 1, 2, 1, 1)))
	testsupport.ExpectError(t, "TransferLeader", leader.node.TransferLeader(2), ErrNotLeader)
	_, err := leader.node.Propose([]byte("a"))
	testsupport.ExpectError(t, "Propose", err, ErrNotLeader)
	flush(t, leader)
	for _, m := range leader.sent {
		if !betweenMembers(m.GetType()) {
			t.Errorf("the former leader sent %v, want no forwarded request", m)
		}
	}
}

// Regression: the promotion of a learner confirmed the entries that the only voter had committed alone.
func TestANewVoterCountsOnlyForTheEntriesThatItHas(t *testing.T) {
	c := newCluster(t, 1, Config{Copies: 3})
	one := c[0]
	config := one.config
	config.ID = 2
	c = append(c, newMember(config))
	flush(t, one)
	learn := &raftpb.ConfChange{Type: raftpb.ConfChangeAddLearnerNode.Enum(), NodeId: new(uint64(2))}
	testsupport.Must(t, one.node.ProposeConfChange(learn))
	catchUp := func() {
		for range 3 {
			one.node.Tick()
			c.exchange(t)
		}
	}
	catchUp()
	shared := one.node.Status().Last.Index
	propose(t, one, "a")
	c.exchange(t, 1)
	testsupport.Must(t, one.node.ProposeConfChange(addVoter(2)))
	c.exchange(t, 1)
	if got := one.node.ConfirmedIndex(QuorumMajority); got != shared || one.node.VoterCount() != 2 {
		t.Errorf("BROKEN PROMISE: %d voters confirm up to %d, want 2 voters and %d", one.node.VoterCount(), got, shared)
	}
	catchUp()
	if got, last := one.node.ConfirmedIndex(QuorumMajority), one.node.Status().Last.Index; got != last {
		t.Errorf("the entries up to %d are confirmed after the catch-up, want %d", got, last)
	}
}
