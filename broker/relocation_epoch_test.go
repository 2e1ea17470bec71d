package broker_test

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// pausedMover takes the steps of a relocation by hand, so that a test can pause it between any two.
type pausedMover struct {
	t        *testing.T
	b        *broker.Broker
	held     *topology.Queue
	takeOver []byte
}

// holdQueue returns a mover that holds and has sealed a queue. The other group does not have the queue yet.
func holdQueue(t *testing.T, b *broker.Broker, name string) *pausedMover {
	m := &pausedMover{t: t, b: b}
	q := b.Metadata().Queue("/", name)
	held := topology.Home{Group: q.Group, Next: 3 - q.Group}
	_, err := b.Metadata().Change(t.Context(), topology.AppendRelocationStep(nil, q.ID, q.Epoch, q.Home(), held))
	bt.Must(t, err)
	m.held = b.Metadata().Queue("/", name)
	m.submit(q.Group, queue.AppendSeal(nil, q.ID, m.held.Epoch))
	return m
}

// handOver makes the other group take the queue over.
func (m *pausedMover) handOver() { m.submit(m.held.Next, m.takeOver) }

// switchGroups sends the queue's clients to the other group.
func (m *pausedMover) switchGroups() {
	q := m.held
	there := topology.Home{Group: q.Next, Former: q.Group}
	_, err := m.b.Metadata().Change(m.t.Context(), topology.AppendRelocationStep(nil, q.ID, q.Epoch, q.Home(), there))
	bt.Must(m.t, err)
}

// storedMessages counts the queue's messages in both groups.
func (m *pausedMover) storedMessages() (n uint64) {
	for _, g := range []entry.GroupID{m.held.Group, m.held.Next} {
		counts, err := m.b.Gateways().Get(g).Requests.CountNow(m.t.Context(), []entry.QueueID{m.held.ID})
		bt.Must(m.t, err)
		n += counts[0].Messages()
	}
	return n
}

func (m *pausedMover) submit(g entry.GroupID, ops []byte) {
	_, err := m.b.Gateways().Get(g).SubmitAndWait(m.t.Context(), slices.Clone(ops))
	bt.Must(m.t, err)
}

// resume submits every step that the mover or its carrier could still take.
func (m *pausedMover) resume() {
	q, there := m.held, topology.Home{Group: m.held.Next, Former: m.held.Group}
	m.submit(q.Group, queue.AppendSeal(nil, q.ID, q.Epoch))
	m.handOver()
	for _, step := range [][2]topology.Home{{q.Home(), there}, {q.Home(), q.Home()}, {there, {Group: q.Next}}} {
		results, err := m.b.Metadata().Change(m.t.Context(), topology.AppendRelocationStep(nil, q.ID, q.Epoch, step[0], step[1]))
		if err != nil || len(results) != 1 || results[0].Code != topology.Missing {
			m.t.Errorf("the late step from %v to %v gets %+v and %v, want Missing", step[0], step[1], results, err)
		}
	}
	for _, g := range []entry.GroupID{q.Group, q.Next} {
		m.submit(g, queue.AppendVacate(nil, q.ID, q.Epoch))
		m.submit(g, queue.AppendDepart(queue.AppendInEpoch(nil, q.ID, q.Epoch), q.ID, 0))
	}
}

func startWithGroups(t *testing.T, groups int) (*testCluster, *broker.Broker) {
	c := startCluster(t, 1, func(c *broker.Config) { c.Groups = groups })
	b := c.Brokers["b1"]
	c.Eventually("the format level to rise", func() bool {
		return b.Metadata().FormatLevel() == topology.FormatLevel && b.Metadata().Members() != nil
	})
	return c, b
}

func TestAPausedMoverLosesNothingWhenItResumes(t *testing.T) {
	t.Parallel()
	c, b := startWithGroups(t, 2)
	client := bt.NewClient(t, b)
	client.Declare("q", nil)
	client.PublishConfirmed("q", bt.Texts("a b")...)
	first := holdQueue(t, b, "q")
	first.handOver()
	// This publish waits until the topology's leader has cancelled the hold. A sealed queue would refuse it.
	client.PublishConfirmed("q", amqp091.Publishing{Body: []byte("c"), Headers: amqp091.Table{"x-producer": "p", "x-producer-sequence": int64(1)}})
	first.resume()

	second := holdQueue(t, b, "q")
	first.resume()
	// If the late switch had succeeded, the messages would now go to the replica that the second mover replaces.
	c.Eventually("no messages to be on their way", func() bool { return b.Metadata().Queue("/", "q").Former == 0 })
	second.handOver()
	if n := second.storedMessages(); n != 3 {
		t.Fatalf(bt.BrokenPromise+"after the second handover the groups have %d messages, want 3", n)
	}
	first.resume()
	second.switchGroups()
	client.PublishConfirmed("q", bt.Texts("d")...)
	first.resume()
	c.Eventually("the relocation to end", func() bool { return b.Metadata().Queue("/", "q").Home().IsSettled() })

	c.moveQueue("b1", "q", 3-b.Metadata().Queue("/", "q").Group)
	first.resume()
	second.resume()
	client.ExpectQueue("q", "a b c d")
}

// A closing connection can't wait for the switch. The former group must not store its publish, because the
// new group has already taken the producers' records, and would not recognize the retry.
func TestAProducerThatIsClosedDuringAMoveIsNotDuplicated(t *testing.T) {
	t.Parallel()
	c, b := startWithGroups(t, 2)
	closed := bt.OpenChannelRaw(t, c.Address("b1"))
	closed.Declare("q", bt.DurableQueue)
	properties := amqp.Properties{Headers: amqp.Table{"x-producer": "p", "x-producer-sequence": int64(1)}}
	frames := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"})
	frames = amqp.AppendContent(frames, 1, 4096, properties.Append(nil), []byte("1"))
	last := len(frames) - 1
	closed.Write(frames[:last])

	mover := holdQueue(t, b, "q")
	mover.handOver()
	bt.Request(t, b, bt.Guest, http.MethodDelete, "connections/username/guest", "", http.StatusNoContent)
	bt.Receive[*amqp.ConnectionClose](closed, 0)
	closed.Write(frames[last:])
	closed.Send(0, &amqp.ConnectionCloseOk{})
	closed.ExpectEnd()
	mover.switchGroups()

	again := bt.NewProducer(t, c.Address("b1"), "p")
	again.PublishSequences("q", 1)
	c.Eventually("the relocation to end", func() bool { return b.Metadata().Queue("/", "q").Home().IsSettled() })
	again.ExpectSequences("q", 1)
}

func TestOnlyACommandMakesQueuesMove(t *testing.T) {
	t.Parallel()
	c, b := startWithGroups(t, 1)
	client := bt.NewClient(t, b)
	const queues = 14
	for i := range queues {
		client.Declare(fmt.Sprint("q", i), nil)
	}
	bt.Must(t, b.Source().Admin.Resize(t.Context(), 0, 2))
	c.Eventually("the queues to be spread", func() (done bool) {
		b.Metadata().View(func(s *topology.State) { done = !s.Members().Spreading && len(s.Registry().Relocating()) == 0 })
		return done
	})
	var kept []*topology.Queue
	for i := range queues {
		if q := b.Metadata().Queue("/", fmt.Sprint("q", i)); q.Group == 1 {
			kept = append(kept, q)
		} else {
			bt.ValueOf[int](t)(client.QueueDelete(q.Name, false, false, false))
		}
	}
	if len(kept) != queues/2 {
		t.Fatalf("the first group has kept %d queues, want %d", len(kept), queues/2)
	}
	b.Metadata().Spreader.SpreadSome()
	for _, q := range kept {
		if now := b.Metadata().Queue("/", q.Name).Home(); now != q.Home() {
			t.Errorf("after the deletions, queue %s is at %+v, want it to stay in its group", q.Name, now)
		}
	}
	left := func() int { return b.Source().ClusterWithShares().QueuesToSpread }
	if got := left(); got != len(kept)/2 {
		t.Errorf("%d queues should be spread, want %d", got, len(kept)/2)
	}
	bt.Must(t, b.Source().Admin.SpreadQueues(t.Context()))
	c.Eventually("the queues to be spread again", func() bool { return b.Metadata().Spreader.SpreadSome() && left() == 0 })
}
