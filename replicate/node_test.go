package replicate

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// sole returns the elected leader of a single-member group.
func sole(t *testing.T, config Config) *member {
	t.Helper()
	config.ID, config.Voters = 1, []uint64{1}
	m := newMember(config)
	flush(t, m)
	if m.node.Status().Role != Leader {
		t.Fatalf("the status is %+v, want a leader", m.node.Status())
	}
	return m
}

func flush(t *testing.T, m *member) {
	t.Helper()
	testsupport.Must(t, m.flush())
}

func propose(t *testing.T, m *member, payloads ...string) {
	t.Helper()
	for _, p := range payloads {
		_, err := m.node.Propose([]byte(p))
		testsupport.Must(t, err)
	}
}

func TestAPayloadIsCopiedOnceAndThenShared(t *testing.T) {
	m := sole(t, Config{})
	payload := []byte("payload")
	_, err := m.node.Propose(payload)
	testsupport.Must(t, err)
	clear(payload)
	testsupport.Must(t, m.advance())
	written := m.log.waiting[0].entries[0].Payload
	flush(t, m)
	applied := m.applied[len(m.applied)-1]
	held, ok := m.node.Ring().Get(applied.Index)
	if !ok || string(held) != "payload" || &held[0] != &written[0] || &held[0] != &applied.Payload[0] {
		t.Errorf("the payload is %q in the log, %q in the ring and %q as applied; want all three to share one copy", written, held, applied.Payload)
	}
}

func TestRecentEntriesAreAppliedWithoutReadingTheLog(t *testing.T) {
	m := sole(t, Config{})
	for i := range 100 {
		propose(t, m, fmt.Sprint(i))
		flush(t, m)
	}
	if m.log.reads != 0 || len(m.applied) != 101 {
		t.Errorf("%d entries were read, %d applied, want 0 and 101", m.log.reads, len(m.applied))
	}
}

func TestOldEntriesAreReadOnceInBoundedPieces(t *testing.T) {
	m := sole(t, Config{MaxApply: 1000})
	for range 100 {
		propose(t, m, strings.Repeat("x", 300))
		flush(t, m)
	}
	testsupport.Must(t, m.start())
	m.log.largest = 0
	flush(t, m)
	if m.log.reads != 101 || m.log.largest > 1000 || len(m.applied) != 102 {
		t.Errorf("%d entries were read in pieces of up to %d bytes, and %d were applied; want 101 read in pieces of at most 1000, and 102 applied", m.log.reads, m.log.largest, len(m.applied))
	}
}

func TestOversizedEntryIsApplied(t *testing.T) {
	m := sole(t, Config{Recent: NewBudget(500, 500), MaxApply: 100, MaxMessage: 100, MaxUncommitted: 100})
	large := strings.Repeat("x", 1000)
	propose(t, m, "a")
	flush(t, m)
	propose(t, m, large)
	flush(t, m)
	propose(t, m, "b")
	flush(t, m)
	if n := len(m.applied); n != 4 || string(m.applied[2].Payload) != large || m.log.reads != 0 {
		t.Errorf("%d entries were applied and %d were read, want 4 applied (including the large one) and 0 read", n, m.log.reads)
	}
	if _, ok := m.node.Ring().Get(3); ok {
		t.Error("the ring still holds an entry that exceeds the ring's size limit and is no longer the newest")
	}
}

func TestCompletionCoversEarlierWrites(t *testing.T) {
	m := sole(t, Config{})
	for _, p := range []string{"a", "b", "c"} {
		propose(t, m, p)
		testsupport.Must(t, m.advance())
	}
	if s := m.node.Status(); s.InFlightWrites != 3 || m.node.InFlight() != 3 || s.InFlightBytes != 3 || s.Uncommitted != 3 {
		t.Errorf("the status is %+v, want 3 writes, 3 entries and 3 bytes in flight", s)
	}
	m.log.sync(-1)
	m.completions = m.completions[2:]
	flush(t, m)
	if s := m.node.Status(); s.Applied.Index != 4 || s.InFlightWrites != 0 || m.node.InFlight() != 0 || s.InFlightBytes != 0 || s.Uncommitted != 0 {
		t.Errorf("the status is %+v, want index 4 applied and nothing in flight", s)
	}
}

func TestOnlyTheLeaderTakesProposals(t *testing.T) {
	m := newMember(Config{ID: 1, Voters: []uint64{1, 2}})
	flush(t, m)
	_, err := m.node.Propose([]byte("x"))
	testsupport.ExpectError(t, "Propose", err, ErrNotLeader)
	testsupport.ExpectError(t, "ProposeConfChange", m.node.ProposeConfChange(addVoter(3)), ErrNotLeader)
}

func TestAnApplyErrorFailsTheGroup(t *testing.T) {
	m := sole(t, Config{})
	propose(t, m, "a")
	_ = m.advance()
	m.log.sync(-1)
	m.complete()
	broken := errors.New("broken")
	_, err := m.node.Advance(func(uint64, uint64, []byte) error { return broken })
	if !errors.Is(err, errFailed) || !errors.Is(err, broken) {
		t.Errorf("Advance returned %v, want ErrFailed with the error of the Apply callback", err)
	}
	_, err = m.node.Propose(nil)
	testsupport.ExpectError(t, "Propose", err, broken)
}

func TestAnUnreadableEntryFailsTheGroup(t *testing.T) {
	m := sole(t, Config{})
	propose(t, m, "a")
	flush(t, m)
	testsupport.Must(t, m.start())
	m.log.failure = errors.New("crc")
	if err := m.advance(); !errors.Is(err, errFailed) || !errors.Is(err, m.log.failure) {
		t.Errorf("advance returned %v, want ErrFailed with the log's error", err)
	}
	m.node.Tick()
	if !errors.Is(m.node.Status().Err, m.log.failure) {
		t.Errorf("Status().Err = %v, want the log's error", m.node.Status().Err)
	}
}

func TestALogThatReturnsAnotherEntryFailsTheGroup(t *testing.T) {
	m := sole(t, Config{})
	propose(t, m, "a")
	flush(t, m)
	testsupport.Must(t, m.start())
	m.log.entries[0].Term = 9
	testsupport.ExpectError(t, "advance", m.advance(), errFailed)
}

// follower returns a member of a group of three. The member has applied one entry from leader 2.
func follower(t *testing.T) *member {
	t.Helper()
	m := newMember(Config{ID: 1, Voters: []uint64{1, 2, 3}})
	testsupport.Must(t, m.node.Step(appendOf(1, 0, 0, 1, Entry{Term: 1, Index: 1, Payload: []byte("a")})))
	flush(t, m)
	if s := m.node.Status(); s.Applied.Index != 1 || s.Leader != 2 {
		t.Fatalf("the status is %+v, want index 1 applied and leader 2", s)
	}
	return m
}

func appendOf(term, prevTerm, prevIndex, commit uint64, entries ...Entry) *raftpb.Message {
	m := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(uint64(2)), To: new(uint64(1)),
		Term: &term, LogTerm: &prevTerm, Index: &prevIndex, Commit: &commit,
	}
	for _, e := range entries {
		m.Entries = append(m.Entries, fromLog(e))
	}
	return m
}

func TestAContradictionThatRaftFindsFailsTheGroup(t *testing.T) {
	m := follower(t)
	// Leader 2 sends two more entries in term 1. In term 2 it replaces them with one entry, but the
	// commit index in its heartbeat is still the index of the second replaced entry.
	for _, message := range []*raftpb.Message{
		appendOf(1, 1, 1, 1, Entry{Term: 1, Index: 2}, Entry{Term: 1, Index: 3}),
		appendOf(2, 1, 1, 1, Entry{Term: 2, Index: 2}),
	} {
		testsupport.Must(t, m.node.Step(message))
		if message.GetTerm() == 1 {
			flush(t, m)
		}
	}
	heartbeat := &raftpb.Message{
		Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(2)), Commit: new(uint64(3)),
	}
	if err := m.node.Step(heartbeat); !errors.Is(err, errFailed) || !strings.Contains(err.Error(), "tocommit(3)") {
		t.Errorf("Step returned %v, want ErrFailed with raft's text about tocommit(3)", err)
	}
}

func TestStepRefusesInvalidMessages(t *testing.T) {
	m := follower(t)
	good := func() *raftpb.Message {
		return appendOf(2, 1, 1, 1, Entry{Term: 1, Index: 2}, Entry{Term: 2, Index: 3})
	}
	for name, spoil := range map[string]func(*raftpb.Message){
		"for another member":               func(m *raftpb.Message) { m.To = new(uint64(3)) },
		"without a sender":                 func(m *raftpb.Message) { m.From = nil },
		"from the recipient itself":        func(m *raftpb.Message) { m.From = m.To },
		"without a term":                   func(m *raftpb.Message) { m.Term = nil },
		"a proposal":                       func(m *raftpb.Message) { m.Type = raftpb.MsgProp.Enum() },
		"a local message":                  func(m *raftpb.Message) { m.Type = raftpb.MsgStorageAppendResp.Enum() },
		"a checkpoint":                     func(m *raftpb.Message) { m.Type = raftpb.MsgSnap.Enum() },
		"a gap between entries":            func(m *raftpb.Message) { m.Entries[1].Index = new(uint64(4)) },
		"a nil entry":                      func(m *raftpb.Message) { m.Entries[1] = nil },
		"a decreasing entry term":          func(m *raftpb.Message) { m.LogTerm = new(uint64(2)) },
		"an entry term above the sender's": func(m *raftpb.Message) { m.Term = new(uint64(1)) },
		"an unknown kind":                  func(m *raftpb.Message) { m.Entries[0].Type = raftpb.EntryType(3).Enum() },
		"a negative kind":                  func(m *raftpb.Message) { m.Entries[0].Type = raftpb.EntryType(-1).Enum() },
		"the maximum index":                func(m *raftpb.Message) { m.Index, m.Entries = new(^uint64(0)), nil },
	} {
		message := good()
		spoil(message)
		testsupport.ExpectError(t, name+": Step", m.node.Step(message), errMessage)
	}
	testsupport.ExpectError(t, "Step(nil)", m.node.Step(nil), errMessage)
	stranger := &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: new(uint64(9)), To: new(uint64(1)), Term: new(uint64(1))}
	if err := m.node.Step(stranger); err != nil {
		t.Error(err)
	}
	if err := m.node.Step(good()); err != nil {
		t.Error(err)
	}
	flush(t, m)
	if m.node.Status().Last != (entry.Position{Term: 2, Index: 3}) {
		t.Errorf("the status is %+v, want the last entry at term 2, index 3", m.node.Status())
	}
}

func TestALostLogFailsTheGroup(t *testing.T) {
	m := follower(t)
	heartbeat := &raftpb.Message{
		Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(1)), Commit: new(uint64(7)),
	}
	if err := m.node.Step(heartbeat); !errors.Is(err, errFailed) || !strings.Contains(err.Error(), "lost") {
		t.Errorf("Step returned %v, want ErrFailed with a text about lost entries", err)
	}
	if m.sent = nil; m.flush() == nil || len(m.sent) > 0 {
		t.Errorf("want the member to fail and send nothing; it sent %v", m.sent)
	}
}

func TestAVoteIsNotAnsweredOnceTheDiskBroke(t *testing.T) {
	m := follower(t)
	m.sent = nil
	vote := &raftpb.Message{
		Type: raftpb.MsgVote.Enum(), From: new(uint64(3)), To: new(uint64(1)), Term: new(uint64(2)),
		Index: new(uint64(1)), LogTerm: new(uint64(1)), Context: []byte("CampaignTransfer"),
	}
	testsupport.Must(t, m.node.Step(vote))
	if err := m.advance(); err != nil || len(m.log.waiting) != 1 {
		t.Fatalf("advance returned %v with %d writes pending, want nil and 1", err, len(m.log.waiting))
	}
	m.log.failure = errors.New("EIO")
	m.log.sync(-1)
	m.complete()
	if err := m.advance(); !errors.Is(err, m.log.failure) || len(m.sent) > 0 {
		t.Errorf("advance returned %v and sent %v, want the log's error and no message", err, m.sent)
	}
}

func TestNewRefusesAConfigThatCannotWork(t *testing.T) {
	notify, log := func(Completion) {}, &fakeLog{}
	for name, config := range map[string]Config{
		"no id":             {Voters: []uint64{1}, Log: log, Notify: notify},
		"a reserved id":     {ID: 1<<64 - 1, Voters: []uint64{1}, Log: log, Notify: notify},
		"no log":            {ID: 1, Voters: []uint64{1}, Notify: notify},
		"no notify":         {ID: 1, Voters: []uint64{1}, Log: log},
		"no transport":      {ID: 1, Voters: []uint64{1, 2}, Log: log, Notify: notify},
		"no voters":         {ID: 1, Log: log, Notify: notify},
		"a voter with id 0": {ID: 1, Voters: []uint64{1, 0}, Log: log, Notify: notify, Transport: &member{}},
	} {
		if _, err := New(config); !errors.Is(err, errConfig) {
			t.Errorf("%s: New returned %v, want ErrConfig", name, err)
		}
	}
}

func TestNewRefusesACheckpointThatTheLogDoesNotKnow(t *testing.T) {
	log := &fakeLog{floor: entry.Position{Term: 2, Index: 5}, entries: []Entry{{Term: 2, Index: 6}, {Term: 3, Index: 7}}}
	for _, applied := range []entry.Position{{}, {Term: 2, Index: 4}, {Term: 3, Index: 8}, {Term: 3, Index: 6}, {Term: 2, Index: 7}} {
		_, err := New(Config{ID: 1, Voters: []uint64{1}, Log: log, Notify: func(Completion) {}, Applied: applied})
		if !errors.Is(err, errState) {
			t.Errorf("applied %v: New returned %v, want ErrState", applied, err)
		}
	}
}

func TestTheStoredCommitIndexIsAdvisory(t *testing.T) {
	known := &terms{runs: []entry.Position{{Term: 2, Index: 5}, {Term: 4, Index: 8}}, last: 9}
	applied := entry.Position{Term: 2, Index: 6}
	for _, c := range []struct{ stored, want HardState }{
		{HardState{}, HardState{Term: 4, Commit: 6}},
		{HardState{Term: 3, Vote: 7, Commit: 7}, HardState{Term: 4, Commit: 7}},
		{HardState{Term: 4, Vote: 7, Commit: 3}, HardState{Term: 4, Vote: 7, Commit: 6}},
		{HardState{Term: 5, Vote: 7, Commit: 12}, HardState{Term: 5, Vote: 7, Commit: 9}},
	} {
		if got, err := initialState(c.stored, applied, known); err != nil || got != c.want {
			t.Errorf("initialState(%+v) = %+v, %v; want %+v", c.stored, got, err, c.want)
		}
	}
}

func TestALogThatLostItsUnsyncedTailStarts(t *testing.T) {
	m := sole(t, Config{})
	propose(t, m, "a", "b")
	flush(t, m)
	propose(t, m, "c")
	flush(t, m)
	m.log.entries = m.log.entries[:1] // Entries are lost, as can happen with fsync set to "never". The hard state survives.
	m.applied = nil
	testsupport.Must(t, m.start())
	flush(t, m)
	if len(m.applied) != 2 || m.applied[1].Term != 2 {
		t.Errorf("applied %v, want two entries, the second of term 2", m.applied)
	}
}

func addVoter(id uint64) raftpb.ConfChangeI {
	return &raftpb.ConfChange{Type: raftpb.ConfChangeAddNode.Enum(), NodeId: &id}
}

func TestMembersChange(t *testing.T) {
	seedRaft(t, 1)
	one := sole(t, Config{})
	two := newMember(Config{ID: 2, Voters: []uint64{1}})
	exchange := func() {
		for len(one.sent)+len(two.sent) > 0 {
			for _, pair := range [][2]*member{{one, two}, {two, one}} {
				for _, message := range pair[0].sent {
					testsupport.Must(t, pair[1].node.Step(message))
				}
				pair[0].sent = nil
				flush(t, pair[1])
			}
		}
	}
	testsupport.Must(t, one.node.ProposeConfChange(addVoter(2)))
	flush(t, one)
	propose(t, one, "a")
	flush(t, one)
	if one.node.Status().Commit != 2 {
		t.Fatalf("while only one of two disks has the entry, the status is %+v, want commit index 2", one.node.Status())
	}
	one.node.Tick()
	flush(t, one)
	exchange()
	if s := two.node.Status(); s.Applied != one.position() || s.Applied.Index != 3 {
		t.Fatalf("the statuses are %+v and %+v, want index 3 applied on both", one.node.Status(), s)
	}

	// A restarted member replays the change, and does not act as the sole voter.
	testsupport.Must(t, one.start())
	flush(t, one)
	if s := one.node.Status(); s.Role != Follower || s.Applied.Index < 2 {
		t.Fatalf("the status is %+v, want a follower that has applied the change", s)
	}

	// Elect a leader, which then removes itself.
	for range 2 * electionTick {
		one.node.Tick()
		two.node.Tick()
	}
	flush(t, one)
	flush(t, two)
	exchange()
	leader := one
	if two.node.Status().Role == Leader {
		leader = two
	}
	if err := leader.node.ProposeConfChange(&raftpb.ConfChange{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: &leader.config.ID}); err != nil {
		t.Fatalf("removing the leader (statuses %+v and %+v): %v", one.node.Status(), two.node.Status(), err)
	}
	flush(t, leader)
	exchange()
	if s := leader.node.Status(); s.Role != Follower || s.Err != nil {
		t.Errorf("the removed leader has status %+v, want a healthy follower", s)
	}
}

func TestAMalformedConfigurationChangeFailsTheGroup(t *testing.T) {
	for _, payload := range []string{"\xff", ""} {
		m := newMember(Config{ID: 1, Voters: []uint64{1, 2, 3}})
		err := m.node.Step(appendOf(1, 0, 0, 1, Entry{Term: 1, Index: 1, Kind: 1, Payload: []byte(payload)}))
		if err == nil {
			err = m.flush()
		}
		if payload != "" && !errors.Is(err, errFailed) {
			t.Errorf("payload %q gave error %v, want ErrFailed", payload, err)
		}
	}
	m := newMember(Config{ID: 1, Voters: []uint64{1}})
	m.log.entries = []Entry{{Term: 1, Index: 1, Kind: 2, Payload: []byte{0x12, 4, 0x08, 1, 0x10, 1}}} // removes member 1
	testsupport.Must(t, m.start())
	testsupport.ExpectError(t, "removing the last voter: flush", m.flush(), errFailed)
}

func TestRaftLoggerSkipsDisabledLevels(t *testing.T) {
	var b strings.Builder
	logger := raftLogger{slog.New(slog.NewTextHandler(&b, &slog.HandlerOptions{Level: slog.LevelWarn}))}
	logger.Infof("%d", 1)
	logger.Warningf("%d", 2)
	logger.Warning(3)
	logger.Errorf("%d", 4)
	logger.Error(5)
	logger.Debug(6)
	if got := b.String(); strings.Count(got, "\n") != 2 || !strings.Contains(got, "msg=4") || !strings.Contains(got, "msg=5") {
		t.Errorf("logged %q, want only the errors 4 and 5", got)
	}
}
