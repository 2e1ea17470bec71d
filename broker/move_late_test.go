package broker_test

import (
	"context"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// lateMargin is how long a broker gets for a step whose end the test can't see.
const lateMargin = 100 * time.Millisecond

func TestABrokerThatMissesTheEndOfAMoveCountsAllMessages(t *testing.T) {
	late, _ := missEndOfMove(t)
	late.ExpectReady("q", 20)
}

func TestABrokerThatMissesTheEndOfAMovePurgesAllMessages(t *testing.T) {
	late, current := missEndOfMove(t)
	if n, err := late.QueuePurge("q", false); n != 20 || err != nil {
		t.Errorf(bt.BrokenPromise+"the late broker purges %d messages (error: %v), want 20", n, err)
	}
	current.ExpectEmpty("q")
}

// missEndOfMove moves the queue q, which then has 20 messages in its new group. It returns the clients of two brokers.
// For another lateMargin, the late broker knows only that the queue is held.
func missEndOfMove(t *testing.T) (late, current bt.Client) {
	bt.Long(t)
	t.Parallel()
	c := startFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 3 })
	leader := c.PreferredLeader(entry.Topology)
	current = bt.NewClient(t, c.Brokers[leader])
	current.Declare("q", nil) // The queue goes to the group that this broker leads.
	current.PublishRange("q", 0, 21)
	q := c.Brokers[leader].Metadata().Queue("/", "q")
	to := q.Group%3 + 1
	third := c.Others(leader, c.PreferredLeader(to))[0]
	late = bt.NewClient(t, c.Brokers[third])
	late.ExpectReady("q", 21)

	var catchUp func()
	wait.For(t, "a move whose end one broker misses", func() bool {
		catchUp = c.moveAheadOf(t, third, q, to)
		return catchUp != nil
	})
	current.Take("q", 1) // The messages have arrived.
	time.AfterFunc(lateMargin, catchUp)
	return late, current
}

// moveAheadOf moves a queue to another group. The late broker's topology stands still from the queue's hold until the
// call of catchUp. The result is nil if the move was given up.
func (c *testCluster) moveAheadOf(t *testing.T, late string, q *topology.Queue, to entry.GroupID) (catchUp func()) {
	mover, behind := c.Brokers[c.PreferredLeader(q.Group)].Metadata(), c.Brokers[late].Metadata()
	// The new group's leader keeps the hold from ending, until the late broker has done its part.
	resume := stallLoop(t, c.Brokers[c.PreferredLeader(to)].Metadata().Loop())
	moving, end := context.WithCancel(t.Context())
	go func() {
		defer end()
		_, _ = mover.Relocator.RelocateQueues(moving, []entry.QueueID{q.ID}, to) // The queue's record has the result.
	}()
	_ = behind.Await(moving, func(s *topology.State) bool { return s.QueueByID(q.ID).Next != 0 }) // Likewise.
	<-time.After(lateMargin)
	catchUp = stallLoop(t, behind.Loop())
	resume()
	<-moving.Done()
	if mover.Queue("/", q.Name).Group != to {
		catchUp()
		return nil
	}
	return catchUp
}
