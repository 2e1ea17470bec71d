package broker_test

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// moveStep is a point at which a test stops a queue's move. The mover then waits for a change of the topology: either
// the change is slow to reach the topology, or its result is slow to come back.
type moveStep struct {
	name string
	// op returns the start of the change, given the queue's record before it.
	op        func(q *topology.Queue) []byte
	isApplied bool // the result is slow
	fails     bool // the change never arrives, so the move is given up
}

func holdOp(q *topology.Queue) []byte {
	return topology.AppendRelocationStep(nil, q.ID, q.Epoch, topology.Home{Group: q.Group}, topology.Home{Group: q.Group, Next: q.Move.To})
}

func handOverOp(q *topology.Queue) []byte {
	return topology.AppendSetMove(nil, q.ID, q.Epoch, topology.Move{To: q.Move.To, HandedOver: true})
}

// handOverStart is handOverOp up to its notes, which only the mover knows.
func handOverStart(q *topology.Queue) []byte {
	op := handOverOp(q)
	return op[:len(op)-1]
}

func endOp(q *topology.Queue) []byte {
	return topology.AppendRelocationStep(nil, q.ID, q.Epoch, q.Home(), topology.Home{Group: q.Move.To})
}

func copyOp(q *topology.Queue) []byte {
	return topology.AppendSetMove(nil, q.ID, q.Epoch, topology.Move{To: q.Move.To})
}

var (
	stepBegun     = moveStep{name: "begun", op: copyOp, isApplied: true}        // nothing is copied yet
	stepCopied    = moveStep{name: "copied", op: holdOp}                        // the old group still serves the queue
	stepHeld      = moveStep{name: "held", op: holdOp, isApplied: true}         // the brokers keep requests back
	stepFrozen    = moveStep{name: "frozen", op: handOverStart}                 // both groups have the frozen queue
	stepCancelled = moveStep{name: "cancelled", op: handOverStart, fails: true} // likewise, but the queue will stay
	stepOpened    = moveStep{name: "opened", op: endOp}                         // the new group has thawed the queue
	stepEnded     = moveStep{name: "ended", op: endOp, isApplied: true}         // the old group still has the frozen queue
	moveSteps     = []moveStep{stepBegun, stepCopied, stepHeld, stepFrozen, stepCancelled, stepOpened, stepEnded}

	errLostStep = errors.New("the test has dropped a step")
)

// moveStops stops the moves of chosen queues.
type moveStops struct {
	byQueue sync.Map // entry.QueueID to *stoppedMove, until the move reaches its step
}

// stoppedMove is a move that waits at a step until the test lets it go on.
type stoppedMove struct {
	step    moveStep
	reached chan struct{}
	resumed chan struct{}
	ended   chan struct{}
	resume  func()
}

// slowTopology is the topology as a broker's mover sees it.
type slowTopology struct {
	grouping.Topology
	stops *moveStops
}

// stopMovesOf puts a slowTopology between the movers of idle brokers and their topology.
func stopMovesOf(brokers ...*broker.Broker) *moveStops {
	stops := new(moveStops)
	for _, b := range brokers {
		relocator := b.Metadata().Relocator
		relocator.Topology = slowTopology{relocator.Topology, stops}
	}
	return stops
}

func (s slowTopology) Commit(ctx context.Context, op []byte) (o raftgroup.Outcome, err error) {
	m := s.stopFor(op)
	if m == nil {
		return s.Topology.Commit(ctx, op)
	}
	if m.step.isApplied {
		o, err = s.Topology.Commit(ctx, op)
	}
	close(m.reached)
	<-m.resumed
	switch {
	case m.step.isApplied:
		return o, err
	case m.step.fails:
		return o, errLostStep
	}
	return s.Topology.Commit(ctx, op)
}

// stopFor returns the move that stops at the given op, or nil.
func (s slowTopology) stopFor(op []byte) *stoppedMove {
	for id, stop := range s.stops.byQueue.Range {
		q, m := s.QueueByID(id.(entry.QueueID)), stop.(*stoppedMove)
		if q != nil && q.Move.To != 0 && bytes.HasPrefix(op, m.step.op(q)) && s.stops.byQueue.CompareAndDelete(id, m) {
			return m
		}
	}
	return nil
}

// expect makes a queue's next move stop at a step.
func (s *moveStops) expect(t *testing.T, id entry.QueueID, step moveStep) *stoppedMove {
	m := &stoppedMove{step: step, reached: make(chan struct{}), resumed: make(chan struct{}), ended: make(chan struct{})}
	m.resume = sync.OnceFunc(func() { close(m.resumed) })
	s.byQueue.Store(id, m)
	t.Cleanup(m.resume)
	return m
}

// begin asks a broker to move a queue, and returns at once. A busy machine can make a move give up, so begin asks
// again until the queue has arrived, or the step has failed as intended.
func (s *moveStops) begin(t *testing.T, b *broker.Broker, id entry.QueueID, to entry.GroupID, step moveStep) *stoppedMove {
	m := s.expect(t, id, step)
	go func() {
		defer close(m.ended)
		_ = wait.Poll(t.Context(), wait.True(func() bool { // Only the test's end makes it fail.
			_, err := b.Metadata().Relocator.RelocateQueues(t.Context(), []entry.QueueID{id}, to)
			q := b.Metadata().QueueByID(id)
			hasEnded := q == nil || q.Group == to || (step.fails && isClosed(m.reached))
			if !hasEnded {
				t.Logf("queue %s has not moved yet: %v", q.Name, err)
			}
			return hasEnded
		}))
	}()
	t.Cleanup(func() {
		m.resume()
		<-m.ended
	})
	return m
}

// stopAt is like begin, but returns when the move waits at its step.
func (s *moveStops) stopAt(t *testing.T, b *broker.Broker, name string, to entry.GroupID, step moveStep) *stoppedMove {
	t.Helper()
	m := s.begin(t, b, b.Metadata().Queue("/", name).ID, to, step)
	m.awaitStep(t)
	return m
}

func (m *stoppedMove) awaitStep(t *testing.T) {
	t.Helper()
	wait.For(t, "the move to come to the step "+m.step.name, func() bool { return isClosed(m.reached) || isClosed(m.ended) })
}

// finish lets the move go on, and waits until it has ended or was given up.
func (m *stoppedMove) finish(t *testing.T) {
	t.Helper()
	m.resume()
	wait.For(t, "the move to end", func() bool { return isClosed(m.ended) })
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
