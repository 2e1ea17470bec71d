package thinning

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// The messages of the first queue stay, and those of the second leave.
const waiting, busy entry.QueueID = 1, 2

// group is a state with its entries, and the Store of its thinner.
type group struct {
	*Thinner
	t        *testing.T
	state    *queue.Machine
	payloads [][]byte // by index, from 1 on
	stop     context.CancelFunc
	spawned  func()

	failure  error // of Shrink
	pieces   [][]uint64
	reported error
}

func newGroup(t *testing.T) *group {
	g := &group{t: t, state: queue.NewMachine()}
	ctx, stop := context.WithCancel(t.Context())
	g.stop = stop
	g.Thinner = New(Config{Store: g, PassBytes: 10_000, Context: ctx, OnError: func(err error) { g.reported = err }, Spawn: func(f func()) bool {
		g.spawned = f
		return true
	}})
	g.apply(queue.AppendCreate(queue.AppendCreate(nil, waiting, queue.Settings{}), busy, queue.Settings{}))
	return g
}

func (g *group) apply(ops []byte) {
	index := g.state.Applied() + 1
	payload := queue.AppendSubmission(queue.AppendBatch(nil, 1), 1, index, ops)
	g.payloads = append(g.payloads, payload)
	testsupport.Must(g.t, g.state.Apply(index, payload, new(queue.Effects)))
}

// add appends an entry with a message that has left, and one that waits. The arguments are their sizes.
func (g *group) add(left, waits int) {
	ops := append(queue.AppendEnqueue(nil, []entry.QueueID{busy}, left), make([]byte, left)...)
	ops = append(queue.AppendEnqueue(ops, []entry.QueueID{waiting}, waits), bytes.Repeat([]byte{'w'}, waits)...)
	g.apply(queue.AppendCreate(queue.AppendDelete(ops, busy, false), busy, queue.Settings{}))
	g.state.References() // This finishes the deletion.
}

func (g *group) Size(index uint64) int { return len(g.payloads[index-1]) }

func (g *group) Shrink(entries [][]entry.Ref) error {
	var piece []uint64
	for _, refs := range entries {
		piece = append(piece, refs[0].Index)
	}
	if g.failure == nil && len(piece) > 0 {
		g.pieces = append(g.pieces, piece)
	}
	return g.failure
}

// run makes a pass over all entries, and returns the pieces that it has shrunk.
func (g *group) run() [][]uint64 {
	g.pieces = nil
	g.Begin(g.state, g.state.Applied())
	g.spawned()
	return g.pieces
}

func (g *group) expectDue(when string, floor uint64, want bool) {
	g.t.Helper()
	if got := g.IsDue(g.state, floor); got != want {
		g.t.Errorf("%s, a pass is due: %v, want %v", when, got, want)
	}
}

func TestAPassIsDueAfterACheckpointOrManyRemovals(t *testing.T) {
	g := newGroup(t)
	g.add(1000, 10)
	g.Begin(g.state, 2)
	g.expectDue("during a pass", 3, false)
	g.spawned()
	g.expectDue("after a pass", 2, false)
	g.expectDue("after a checkpoint", 3, true)
	g.add(1000, 10)
	g.expectDue("after a small removal", 2, false)
	g.add(20_000, 10)
	g.expectDue("after a large removal", 2, true)
}

func TestAPassShrinksInPiecesWhatSavesAQuarter(t *testing.T) {
	g := newGroup(t)
	g.add(1000, 9000)
	for range 3 {
		g.add(pieceBytes, pieceBytes/2)
	}
	if got, want := g.run(), [][]uint64{{3, 4}, {5}}; !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("the pass shrinks the entries %v, want %v", got, want)
	}
	if got := g.run(); len(got) > 0 {
		t.Errorf("the next pass shrinks %v again, want nothing", got)
	}
}

func TestAPassWaitsWhileTheDiskIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.add(1000, 10)
		g.failure = log.ErrNoRoom
		g.run()
		if g.reported != nil {
			t.Fatalf("a full disk is reported as %v, want the pass to wait", g.reported)
		}
		g.expectDue("right after a full disk", 3, false)
		<-time.After(retryTime + 1)
		g.expectDue("later", 2, true)
		g.failure = nil
		if got := g.run(); len(got) != 1 {
			t.Errorf("the retry shrinks %v, want the entry of the failed pass", got)
		}
	})
}

func TestAPassReportsItsErrorUnlessTheGroupStops(t *testing.T) {
	g := newGroup(t)
	g.add(1000, 10)
	failure := errors.New("the disk has failed")
	g.failure = failure
	g.run()
	testsupport.ExpectError(t, "the report", g.reported, failure)
	g.failure, g.reported = nil, nil
	g.stop()
	if got := g.run(); len(got) > 0 || g.reported != nil {
		t.Errorf("after the stop, a pass shrinks %v and reports %v, want neither", got, g.reported)
	}
}

// expectThin makes a pass on a real store, and reads the waiting messages from the entries that are left.
func (g *group) expectThin(store Store, read func(index uint64) ([]byte, bool)) {
	g.t.Helper()
	g.config.Store = store
	g.run()
	testsupport.Must(g.t, g.reported)
	g.state.Each(waiting, 0, func(m queue.Message) bool {
		payload, isThere := read(m.Ref.Index)
		message, err := m.Ref.In(payload)
		if isThere && (!entry.IsThin(payload) || !bytes.Equal(message, bytes.Repeat([]byte{'w'}, int(m.Ref.Size)))) {
			g.t.Errorf("BROKEN PROMISE: entry %d has the message %q (error: %v), want it whole in a thin entry", m.Ref.Index, message, err)
		}
		return true
	})
}

func TestEachEntryOfTheLogKeepsItsOwnMessages(t *testing.T) {
	g := newGroup(t)
	g.add(1000, 10)
	g.add(2000, 20)
	l, err := log.Open("/log", log.Options{Files: memdisk.New(1).Mount(), SegmentBytes: 64 << 10})
	testsupport.Must(t, err)
	defer l.Close()
	written := make(chan error)
	for i, payload := range g.payloads {
		l.Append(log.Append{Group: 1, Entries: []log.Entry{{Term: 1, Index: uint64(i + 1), Payload: payload}}, Done: func(err error) { written <- err }})
		testsupport.Must(t, <-written)
	}
	testsupport.Must(t, l.Checkpoint(1, entry.Position{Term: 1, Index: 3}, g.state.Checkpoint))
	g.expectThin(InLog{l, 1, func() bool { return false }}, func(index uint64) ([]byte, bool) {
		payload, err := l.Read(1, index, nil)
		testsupport.Must(t, err)
		return payload, true
	})
}

// releasingStore loses entry 2 between Size and Shrink.
type releasingStore struct{ InMemory }

func (s releasingStore) Shrink(entries [][]entry.Ref) error {
	s.Log.Release([]uint64{2})
	return s.InMemory.Shrink(entries)
}

func TestAPassInMemorySkipsAnEntryThatIsReleasedMeanwhile(t *testing.T) {
	g := newGroup(t)
	g.add(1000, 10)
	g.add(2000, 20)
	l := raftgroup.NewMemoryLog()
	for _, payload := range g.payloads {
		_, err := l.Propose(payload)
		testsupport.Must(t, err)
	}
	_, err := l.Advance(func(uint64, uint64, []byte) error { return nil })
	testsupport.Must(t, err)
	g.expectThin(releasingStore{InMemory{l}}, l.Payload)
}
