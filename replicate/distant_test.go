package replicate

import (
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// distantLine is the line from a leader to its distant member 3. The test writes the leader's messages.
type distantLine struct {
	t      *testing.T
	leader *member
	isFull bool
}

func newDistantLine(t *testing.T) *distantLine {
	l := &distantLine{t: t}
	l.leader = newCluster(t, 3, Config{HasRoom: func(uint64) bool { return !l.isFull }}).elect(t)
	l.leader.node.Distant().Set([]uint64{3})
	return l
}

// post puts messages into the outbox, and returns those that go out before the tick.
func (l *distantLine) post(messages ...*raftpb.Message) (passed []*raftpb.Message) {
	return l.leader.node.Distant().hold(messages)
}

// expectAtTick checks what the next tick sends. An append reads "PREVIOUS [ENTRIES] commit INDEX".
func (l *distantLine) expectAtTick(when string, want ...string) {
	l.t.Helper()
	l.leader.sent = nil
	l.leader.node.Tick()
	var got []string
	for _, m := range l.leader.sent {
		if m.GetType() == raftpb.MsgHeartbeat {
			got = append(got, "heartbeat")
			continue
		}
		var entries []string
		for _, e := range m.GetEntries() {
			entries = append(entries, fmt.Sprintf("%d/%d", e.GetTerm(), e.GetIndex()))
		}
		got = append(got, fmt.Sprintf("%d/%d %v commit %d", m.GetLogTerm(), m.GetIndex(), entries, m.GetCommit()))
	}
	if !slices.Equal(got, want) {
		l.t.Errorf("%s, the tick sends %q, want %q", when, got, want)
	}
}

// distantAppend returns an append of one entry, which commits the entry before it. Both have the leader's term.
func distantAppend(term, index uint64) *raftpb.Message {
	return appendOfLeader(1, 3, term, term, index-1, Entry{Term: term, Index: index})
}

func distantMessage(kind raftpb.MessageType) *raftpb.Message {
	return &raftpb.Message{Type: kind.Enum(), To: new(uint64(3))}
}

func TestOnlyAppendsAndHeartbeatsForADistantMemberWait(t *testing.T) {
	l := newDistantLine(t)
	near, answer := appendOfLeader(1, 2, 1, 1, 1), distantMessage(raftpb.MsgVoteResp)
	passed := l.post(distantAppend(1, 2), near, distantMessage(raftpb.MsgHeartbeat), answer)
	if !slices.Equal(passed, []*raftpb.Message{near, answer}) {
		t.Errorf("%d messages go out at once, want only the append for member 2 and the vote", len(passed))
	}
	l.leader.node.Distant().Set([]uint64{3})
	l.expectAtTick("after the same members were named again", "1/1 [1/2] commit 1", "heartbeat")
	l.expectAtTick("without new messages")
	l.leader.node.Distant().Set(nil)
	if len(l.post(distantAppend(1, 3))) != 1 {
		t.Error("the append for a member that is no longer distant waits, want it sent")
	}
}

func TestAppendsForADistantMemberJoinOnlyIfTheyFollowEachOther(t *testing.T) {
	l := newDistantLine(t)
	l.post(distantAppend(1, 2), distantAppend(1, 3))
	l.expectAtTick("after two appends in a row", "1/1 [1/2 1/3] commit 2")
	l.post(distantAppend(1, 4), distantAppend(1, 6))
	l.expectAtTick("after a gap", "1/5 [1/6] commit 5")
	l.post(distantAppend(1, 7), distantAppend(1, 7))
	l.expectAtTick("after a repeated append", "1/6 [1/7] commit 6")
	l.post(distantAppend(1, 8), distantAppend(3, 9))
	l.expectAtTick("after a change of the term", "3/8 [3/9] commit 8")
}

func TestEachPieceForADistantMemberNamesTheEntryBeforeIt(t *testing.T) {
	l := newDistantLine(t)
	large := make([]byte, distantPiece*2/3)
	l.post(appendOfLeader(1, 3, 4, 1, 1, Entry{Term: 2, Index: 2, Payload: large}, Entry{Term: 3, Index: 3}, Entry{Term: 4, Index: 4, Payload: large}))
	l.expectAtTick("with large entries", "1/1 [2/2 3/3] commit 1", "3/3 [4/4] commit 1")
}

func TestOnlyEntriesWaitForRoomOnADistantLine(t *testing.T) {
	l := newDistantLine(t)
	l.isFull = true
	l.post(appendOfLeader(1, 3, 1, 1, 1))
	l.expectAtTick("with a commit index for a full line", "1/1 [] commit 1")
	l.post(distantAppend(1, 2), distantMessage(raftpb.MsgHeartbeat))
	l.expectAtTick("with entries for a full line", "heartbeat")
	l.isFull = false
	l.expectAtTick("once the line has room", "1/1 [1/2] commit 1")
}

func TestAProbeOfADistantMemberHasNoEntries(t *testing.T) {
	l := newDistantLine(t)
	l.leader.node.ReportUnreachable(3)
	l.post(distantAppend(1, 2))
	l.expectAtTick("during a probe", "1/1 [] commit 1")
}

func TestAFormerLeaderSendsADistantMemberNothing(t *testing.T) {
	l := newDistantLine(t)
	l.post(distantAppend(1, 2), distantMessage(raftpb.MsgHeartbeat))
	testsupport.Must(t, l.leader.node.Step(appendOfLeader(2, 1, 2, 1, 1)))
	flush(t, l.leader)
	l.expectAtTick("after another member was elected")
}

func TestADistantMemberThatSkipsTheLogNeedsASnapshotAndGetsNoEntries(t *testing.T) {
	c := newCluster(t, 3, Config{HasRoom: func(uint64) bool { return true }})
	leader := c.elect(t)
	n := leader.node
	n.Distant().Set([]uint64{3})
	propose(t, leader, "consumed")
	c.exchange(t, 1, 2)
	if behind := n.Transfers().Needed(nil); len(behind) > 0 {
		t.Fatalf("the members %v need a snapshot, want none while the log has their entries", behind)
	}
	n.Distant().SkipLog(3)
	d := n.Distant().find(3)
	n.raft.WithProgress(d.withholdEntries)
	if behind := n.Transfers().Needed(nil); len(behind) != 1 || len(d.entries) > 0 {
		t.Errorf("the members %v need a snapshot, and %d entries wait, want member 3 and no entry", behind, len(d.entries))
	}
}
