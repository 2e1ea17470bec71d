package broker_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// catchupTest is a cluster in which one mirror misses more entries than the log retains. The queue
// "waiting" holds messages from before, during and after the mirror's absence. The queue "passing"
// takes the traffic that makes the log drop old entries.
type catchupTest struct {
	*testCluster
	leader, away, third string
	waiting             [][]byte
	passingMB           int // megabytes to publish; more than the log retains for an absent mirror
}

// newCatchupTest starts the cluster. With a short log, the test needs far less data.
func newCatchupTest(t *testing.T, shortLog bool) *catchupTest {
	c := &catchupTest{testCluster: newCluster(t, 3), passingMB: 100}
	c.tuning.CheckpointBytes = 1 << 20
	if shortLog {
		c.tuning.RetainBytes, c.passingMB = 1<<20, 4
	}
	c.SetUp()
	c.leader = c.PreferredLeader(bt.FirstGroup)
	others := c.Others(c.leader)
	c.away, c.third = others[0], others[1]
	c.wait(30, 100)
	c.applied(1, c.leader, c.away, c.third)
	return c
}

// channel connects to a broker, opens a channel and declares both queues. It also returns a
// function that closes the connection.
func (c *catchupTest) channel(name string) (*amqp091.Channel, func()) {
	c.T.Helper()
	connection, err := amqp091.Dial("amqp://guest:guest@" + c.Address(name) + "/")
	bt.Must(c.T, err)
	channel, err := connection.Channel()
	bt.Must(c.T, err)
	for _, q := range []string{"waiting", "passing"} {
		bt.DeclareQueue(c.T, channel, q, nil)
	}
	return channel, func() { connection.Close() }
}

// publishBodies publishes bodies through a running broker and waits for their confirms.
func (c *catchupTest) publishBodies(queue string, bodies ...[]byte) {
	c.T.Helper()
	channel, hangUp := c.channel(c.Others(c.away)[0])
	defer hangUp()
	bt.Must(c.T, channel.Confirm(false))
	confirms := channel.NotifyPublish(make(chan amqp091.Confirmation, 10))
	for window := range slices.Chunk(bodies, 10) {
		for _, body := range window {
			err := channel.PublishWithContext(c.T.Context(), "", queue, false, false, amqp091.Publishing{DeliveryMode: 2, Body: body})
			bt.Must(c.T, err)
		}
		for range window {
			if confirm := <-confirms; !confirm.Ack {
				c.T.Fatalf("%s: publish %d was not confirmed", queue, confirm.DeliveryTag)
			}
		}
	}
}

// miss keeps the mirror running, but drops the raft messages to it until it has missed more entries
// than the log retains. The result is the last index that the mirror had before the gap.
func (c *catchupTest) miss() (missed uint64) {
	c.T.Helper()
	c.dropRaftFrom(c.leader, c.away)
	c.dropRaftFrom(c.third, c.away)
	missed = c.last()
	c.wait(bt.Size(200, 100), 100<<10)
	c.pass(missed)
	c.leader = c.Leader(1, c.away)
	c.third = c.Others(c.leader, c.away)[0]
	c.acceptRaftFrom(c.leader, c.away)
	c.acceptRaftFrom(c.third, c.away)
	return missed
}

// wait publishes n messages to the queue "waiting", where they stay unconsumed as a backlog. It appends
// their bodies to c.waiting.
func (c *catchupTest) wait(n, size int) {
	c.T.Helper()
	first := len(c.waiting)
	for i := range n {
		c.waiting = append(c.waiting, bytes.Repeat(fmt.Appendf(nil, "message %d;", first+i), size/10))
	}
	c.publishBodies("waiting", c.waiting[first:]...)
}

// pass publishes and purges messages until the logs of the other two brokers no longer have the
// entries that the mirror missed.
func (c *catchupTest) pass(missed uint64) {
	c.T.Helper()
	piece := make([][]byte, 10)
	for i := range piece {
		piece[i] = make([]byte, 100<<10)
	}
	for range c.passingMB / 2 {
		c.publishBodies("passing", piece...)
	}
	c.wait(30, 1000)
	for range c.passingMB / 2 {
		c.publishBodies("passing", piece...)
	}
	channel, hangUp := c.channel(c.leader)
	defer hangUp()
	_, err := channel.QueuePurge("passing", false)
	bt.Must(c.T, err)
	c.Eventually("the log to drop the missed entries", func() bool {
		return c.Brokers[c.leader].Log().Floor(1).Index > missed && c.Brokers[c.third].Log().Floor(1).Index > missed
	})
}

// last returns the group's last index in the mirror's log.
func (c *catchupTest) last() uint64 {
	_, last, _ := c.Brokers[c.away].Log().Bounds(1)
	return last.Index
}

// arriving waits until the mirror is receiving a checkpoint.
func (c *catchupTest) arriving() {
	c.T.Helper()
	// Poll every millisecond, because c.Eventually could miss the transfer between two of its polls.
	for began := time.Now(); !c.Brokers[c.away].Cluster().Transfers().Receiving(1); <-time.After(time.Millisecond) {
		if time.Since(began) > 5*bt.Timeout {
			c.T.Fatal("timed out waiting for a transfer")
		}
	}
}

// installed waits until the mirror's log has a checkpoint beyond the given index.
func (c *catchupTest) installed(missed uint64) {
	c.T.Helper()
	c.Eventually("the mirror to install a checkpoint", func() bool { return c.Brokers[c.away].Log().Floor(1).Index > missed })
}

// serve makes the mirror the leader, and checks that this new leader delivers all waiting messages.
func (c *catchupTest) serve() {
	c.T.Helper()
	c.Transfer(bt.FirstGroup, c.away)
	channel, hangUp := c.channel(c.away)
	defer hangUp()
	deliveries, err := channel.Consume("waiting", "", true, false, false, false, nil)
	bt.Must(c.T, err)
	for i, body := range c.waiting {
		if d, ok := <-deliveries; !ok || !bytes.Equal(d.Body, body) {
			c.T.Fatalf(bt.BrokenPromise+"message %d is %.30q (received: %v), want %.30q", i, d.Body, ok, body)
		}
	}
}

func TestAMirrorThatWasAwayCatchesUp(t *testing.T) {
	t.Parallel()
	c := newCatchupTest(t, testing.Short())
	missed := c.last()
	c.Stop(c.away)
	c.pass(missed)
	c.Start(c.away)
	c.installed(missed)
	c.wait(30, 100)
	for _, name := range []string{c.leader, c.third} { // The mirror takes over from each of the other two.
		c.Stop(name)
		c.Transfer(bt.FirstGroup, c.away)
		c.Start(name)
	}
	c.Stop(c.away) // The checkpoint survives a restart.
	c.Start(c.away)
	c.serve()
}

func TestCatchUpSurvivesLeaderLoss(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := newCatchupTest(t, true)
	missed := c.miss()
	c.arriving()
	c.cut(c.leader)
	c.Eventually("the third broker to become the leader", func() bool { return c.Leader(1, c.leader) == c.third })
	c.installed(missed)
	c.Stop(c.leader)
	c.Start(c.leader)
	c.applied(1, c.third, c.away)
	c.serve()
}

func TestCatchUpStartsOverAfterMirrorRestart(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := newCatchupTest(t, true)
	missed := c.miss()
	c.arriving()
	c.Stop(c.away)
	c.Start(c.away)
	c.installed(missed)
	c.serve()
}
