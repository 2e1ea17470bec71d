package replicate

import (
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestAnAppendThatContradictsACommittedEntryFailsTheGroup(t *testing.T) {
	for name, c := range map[string]struct {
		message *raftpb.Message
		want    error
	}{
		"a new leader's entry in its place": {appendOf(3, 1, 1, 1, Entry{Term: 3, Index: 2}), ErrDiverged},
		"a later entry of the append":       {appendOf(3, 1, 1, 1, Entry{Term: 2, Index: 2}, Entry{Term: 3, Index: 3}), ErrDiverged},
		"another previous entry":            {appendOf(3, 3, 3, 1), ErrDiverged},
		"a later term below the floor":      {appendOf(3, 0, 0, 1, Entry{Term: 3, Index: 1}), ErrDiverged},
		"repeated entries":                  {appendOf(3, 0, 0, 1, Entry{Term: 1, Index: 1}, Entry{Term: 2, Index: 2}), nil},
		"an uncommitted entry is replaced":  {appendOf(3, 2, 3, 1, Entry{Term: 3, Index: 4}), nil},
		"a deposed leader":                  {appendOf(1, 1, 1, 1, Entry{Term: 1, Index: 2}), nil},
	} {
		t.Run(name, func(t *testing.T) {
			m := follower(t)
			testsupport.Must(t, m.node.Step(appendOf(2, 1, 1, 3, Entry{Term: 2, Index: 2}, Entry{Term: 2, Index: 3}, Entry{Term: 2, Index: 4})))
			flush(t, m)
			m.node.Checkpointed(entry.Position{Term: 2, Index: 2})
			if err := m.node.Step(c.message); !errors.Is(err, c.want) || !errors.Is(m.node.Status().Err, c.want) {
				t.Errorf("Step returned %v, and the member's failure is %v, want %v", err, m.node.Status().Err, c.want)
			}
		})
	}
}

func TestALeaderFailsIfAMirrorHasMoreOfItsEntries(t *testing.T) {
	m := newMember(Config{ID: 1, Voters: []uint64{1}})
	flush(t, m)
	s := m.node.Status()
	ack := func(index uint64) error {
		return m.node.Step(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: &s.Term, Index: &index})
	}
	testsupport.Must(t, ack(s.Last.Index))
	testsupport.ExpectError(t, "an ack beyond the log's end", ack(s.Last.Index+1), ErrLostEntries)
}

func TestASnapshotMustIncludeTheCommittedEntries(t *testing.T) {
	for name, c := range map[string]struct {
		history History
		want    error
	}{
		"the next term begins after them": {History{{Term: 1, Index: 1}, {Term: 2, Index: 2}, {Term: 3, Index: 4}}, nil},
		"the next term replaces one":      {History{{Term: 1, Index: 1}, {Term: 2, Index: 2}, {Term: 3, Index: 3}}, ErrDiverged},
		"their term is missing":           {History{{Term: 1, Index: 1}, {Term: 3, Index: 7}}, ErrDiverged},
		"the history begins after them":   {History{{Term: 3, Index: 4}}, nil},
		"there is no history":             {nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			m := follower(t)
			testsupport.Must(t, m.node.Step(appendOf(2, 1, 1, 3, Entry{Term: 2, Index: 2}, Entry{Term: 2, Index: 3}, Entry{Term: 2, Index: 4})))
			flush(t, m)
			if want := (History{{}, {Term: 1, Index: 1}, {Term: 2, Index: 2}}); !slices.Equal(m.node.History(), want) {
				t.Fatalf("the history is %v, want %v", m.node.History(), want)
			}
			adopted, err := m.node.Install(entry.Position{Term: 3, Index: 9}, m.node.Members(), c.history)
			if !errors.Is(err, c.want) || adopted != (c.want == nil) {
				t.Fatalf("Install returned %v and %v, want the error %v", adopted, err, c.want)
			}
			if adopted && c.history != nil && !slices.Equal(m.node.History(), c.history) {
				t.Errorf("the history is %v, want the snapshot's", m.node.History())
			}
		})
	}
}

func TestAHistoryKeepsOnlyTheLatestTerms(t *testing.T) {
	h := History{{}}
	for term := uint64(1); term <= 2*maxHistory; term++ {
		h = h.add(entry.Position{Term: term, Index: 2 * term}).add(entry.Position{Term: term, Index: 2*term + 1})
	}
	if want := (entry.Position{Term: maxHistory + 1, Index: 2 * (maxHistory + 1)}); len(h) != maxHistory || h[0] != want {
		t.Errorf("the history has %d terms from %v on, want %d from %v on", len(h), h[0], maxHistory, want)
	}
}

func TestAMirrorFailsIfItsLeaderCommitsBeyondItsLog(t *testing.T) {
	m := follower(t)
	heartbeat := func(commit uint64) error {
		return m.node.Step(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(1)), Commit: &commit})
	}
	testsupport.Must(t, heartbeat(1))
	testsupport.ExpectError(t, "a commit beyond the log's end", heartbeat(2), ErrLostEntries)
}
