package raftgroup

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/replicate"
)

// The nodes of these tests start from a checkpoint with this position and history.
var (
	startPosition = entry.Position{Term: 2, Index: 10}
	startHistory  = replicate.History{{}, {Term: 1, Index: 1}, {Term: 2, Index: 5}}
)

// emptyLog has no entries after its checkpoint, and keeps no new ones. It is also a transport that loses everything.
type emptyLog struct{ unsynced []func(error) }

var errNoEntries = errors.New("the log keeps no entries")

func (l *emptyLog) Append(_ entry.GroupID, _ []replicate.Entry, _ *replicate.HardState, done func(error)) {
	l.unsynced = append(l.unsynced, done)
}

func (*emptyLog) Bounds(entry.GroupID) (floor, last entry.Position) {
	return startPosition, startPosition
}
func (*emptyLog) Term(entry.GroupID, uint64) (uint64, error) { return startPosition.Term, nil }
func (*emptyLog) HardState(entry.GroupID) (replicate.HardState, bool) {
	return replicate.HardState{}, false
}
func (*emptyLog) Send([]*raftpb.Message) {}

func (*emptyLog) Read(_ entry.GroupID, _, _, _ uint64) ([]replicate.Entry, error) {
	return nil, errNoEntries
}

// startNode returns member 1 of a group. It leads if it is the only voter, and else follows.
func startNode(t *testing.T, voters ...uint64) (node *replicate.Node) {
	t.Helper()
	l := new(emptyLog)
	node, err := replicate.New(replicate.Config{
		Group: 1, ID: 1, Voters: voters, Applied: startPosition, History: startHistory,
		Log: l, Transport: l, Logger: slog.New(slog.DiscardHandler), Notify: func(c replicate.Completion) { node.Completed(c) },
	})
	testsupport.Must(t, err)
	for isBusy := true; isBusy; {
		more, err := node.Advance(func(_, _ uint64, _ []byte) error { return nil })
		testsupport.Must(t, err)
		unsynced := l.unsynced
		l.unsynced = nil
		for _, done := range unsynced {
			done(nil)
		}
		isBusy = more || len(unsynced) > 0
	}
	return node
}

// weighedState is a state machine that has only a weight.
type weighedState struct {
	Snapshotter
	weight int64
}

func (s weighedState) Weight() int64 { return s.weight }

func (weighedState) Snapshot() func(io.Writer) error { return func(io.Writer) error { return nil } }

func TestACheckpointHasTheHistoryOnlyIfItsFormatMay(t *testing.T) {
	for _, c := range []struct {
		name  string
		keeps bool
		want  replicate.History
	}{
		{"for the topology", false, nil},
		{"for queues", true, startHistory},
	} {
		k := NewCheckpointer(CheckpointConfig{Node: startNode(t, 1, 2, 3), KeepsHistory: c.keeps})
		k.SetState(weighedState{})
		_, write := k.Capture()
		var file bytes.Buffer
		testsupport.Must(t, write(&file))
		head, _, err := ReadHead(&file)
		testsupport.Must(t, err)
		if !slices.Equal(head.History, c.want) {
			t.Errorf("%s, the checkpoint has the history %v, want %v", c.name, head.History, c.want)
		}
	}
}

func TestACheckpointWithAnotherHistoryIsNotInstalled(t *testing.T) {
	u := newLoopUnderTest(t, Config{})
	u.consensus.term = 0
	u.Round()
	node := startNode(t, 1, 2, 3)
	k := NewCheckpointer(CheckpointConfig{Node: node, Last: startPosition})
	head := Head{node.Members(), replicate.History{{}, {Term: 1, Index: 1}, {Term: 3, Index: startPosition.Index}}}
	adopt := func() { t.Error("BROKEN PROMISE: the checkpoint replaces a committed entry that it lacks") }
	_, err := k.Install(u.Loop, entry.Position{Term: 3, Index: 20}, head, adopt, make(chan struct{}))
	testsupport.ExpectError(t, "the installation", err, replicate.ErrDiverged)
}

func TestAHeadWithABadHistoryIsRefused(t *testing.T) {
	members := replicate.AppendMembers(nil, replicate.Members{Voters: []uint64{1}})
	whole := replicate.AppendHistory(members, startHistory)
	for name, head := range map[string][]byte{"a short history": whole[:len(whole)-1], "bytes after its history": append(whole, 0)} {
		file := append([]byte{membersMark, byte(len(head))}, head...)
		if _, _, err := ReadHead(bytes.NewReader(file)); err == nil {
			t.Errorf("a head with %s is read, want an error", name)
		}
	}
}

// checkpointCounter counts the checkpoints that it gets.
type checkpointCounter struct {
	CheckpointLog
	checkpoints int
}

func (l *checkpointCounter) Checkpoint(entry.GroupID, entry.Position, func(io.Writer) error) error {
	l.checkpoints++
	return nil
}

func TestNoCheckpointIsWrittenWhileAnEarlierReleaseMayOpenTheLog(t *testing.T) {
	store, mayWrite := new(checkpointCounter), false
	k := NewCheckpointer(CheckpointConfig{Node: startNode(t, 1, 2, 3), Log: store, MayWrite: func() bool { return mayWrite }})
	k.SetState(weighedState{})
	k.EntryApplied(1, 9, 1)
	k.Request()
	k.AfterRound(new(Loop))
	for want := range 2 {
		testsupport.Must(t, k.WriteLast())
		if store.checkpoints != want || k.HoldsState() {
			t.Fatalf("with MayWrite %t, the log has %d checkpoints, want %d", mayWrite, store.checkpoints, want)
		}
		mayWrite = true
	}
}
