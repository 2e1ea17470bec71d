package broker_test

import (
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

// pausedMover takes the steps of a move by hand, so that a test can pause it between any two. The broker's own mover
// has copied the contents, and waits meanwhile.
type pausedMover struct {
	t        *testing.T
	b        *broker.Broker
	copying  uint64 // the epoch of the copying
	held     *topology.Queue
	handOver []byte
}

// holdQueue returns a mover that holds and has frozen a queue. The other group does not have the queue yet.
// REQUIRES: the queue's move waits at stepCopied.
func holdQueue(t *testing.T, b *broker.Broker, name string) *pausedMover {
	q := b.Metadata().Queue("/", name)
	m := &pausedMover{t: t, b: b, copying: q.Epoch}
	m.change(holdOp(q), topology.OK)
	m.held = b.Metadata().Queue("/", name)
	if !b.Metadata().Relocator.AwaitFlushed(t.Context(), m.held.Epoch) {
		t.Fatal("the broker has not flushed its requests")
	}
	m.submit(q.Group, queue.AppendFreeze(nil, q.ID, m.held.Epoch))
	m.handOver = bt.ValueOf[[]byte](t)(b.Groups().Get(q.Group).Moves.HandOver(t.Context(), q.ID, m.held.Epoch, m.copying))
	return m
}

// sendState gives the queue to the other group.
func (m *pausedMover) sendState() { m.submit(m.held.Next, m.handOver) }

// switchGroups sends the queue's clients to the other group, whose leader then ends the move.
func (m *pausedMover) switchGroups() { m.change(handOverOp(m.held), topology.OK) }

func (m *pausedMover) change(op []byte, want topology.Code) {
	m.t.Helper()
	results, err := m.b.Metadata().Change(m.t.Context(), op)
	if err != nil || len(results) != 1 || results[0].Code != want {
		m.t.Fatalf("a step gets %+v and %v, want the code %v", results, err, want)
	}
}

func (m *pausedMover) submit(g entry.GroupID, ops []byte) {
	_, err := m.b.Gateways().Get(g).SubmitAndWait(m.t.Context(), slices.Clone(ops))
	bt.Must(m.t, err)
}

// resume submits every step that the mover could still take.
func (m *pausedMover) resume() {
	m.t.Helper()
	q := m.held
	m.submit(q.Group, queue.AppendFreeze(nil, q.ID, q.Epoch))
	content := append(entry.AppendContentHead(nil, nil, nil, []byte{0, 0}), "late"...)
	m.submit(q.Next, append(queue.AppendCopy(nil, q.ID, m.copying, 3, len(content)), content...))
	m.sendState()
	m.change(handOverOp(q), topology.Missing)
	m.change(endOp(q), topology.Missing)
	m.change(topology.AppendRelocationStep(nil, q.ID, q.Epoch, q.Home(), q.Home()), topology.Missing)
	m.change(topology.AppendSetMove(nil, q.ID, m.copying, topology.Move{Failure: "late"}), topology.Missing)
	m.submit(q.Group, queue.AppendUnseal(nil, q.ID, q.Epoch))
	for _, g := range []entry.GroupID{q.Group, q.Next} {
		m.submit(g, queue.AppendVacate(nil, q.ID, q.Epoch))
	}
	m.submit(q.Next, queue.AppendVacate(nil, q.ID, m.copying))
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
	q, stops := b.Metadata().Queue("/", "q"), stopMovesOf(b)
	firstCopy := stops.stopAt(t, b, "q", 3-q.Group, stepCopied)
	first := holdQueue(t, b, "q")
	first.sendState()
	// This publish waits until the topology's leader has cancelled the hold. A frozen queue would refuse it.
	client.PublishConfirmed("q", amqp091.Publishing{Body: []byte("c"), Headers: amqp091.Table{"x-producer": "p", "x-producer-sequence": int64(1)}})
	first.resume()

	// The broker's own mover finds its epoch outdated, and copies again.
	secondCopy := stops.expect(t, q.ID, stepCopied)
	firstCopy.resume()
	secondCopy.awaitStep(t)
	first.resume()
	second := holdQueue(t, b, "q")
	first.resume()
	second.sendState()
	first.resume()
	second.switchGroups()
	client.PublishConfirmed("q", bt.Texts("d")...)
	first.resume()
	secondCopy.resume()
	firstCopy.finish(t)

	c.moveQueue("b1", "q", 3-b.Metadata().Queue("/", "q").Group)
	first.resume()
	second.resume()
	client.ExpectQueue("q", "a b c d")
}

// The former group must not store the last publish of a closing connection. The new group has already taken the
// producers' records, and would not recognize the retry.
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

	move := stopMovesOf(b).stopAt(t, b, "q", 3-bt.GroupOf(t, b, "q"), stepFrozen)
	bt.Request(t, b, bt.Guest, http.MethodDelete, "connections/username/guest", "", http.StatusNoContent)
	bt.Receive[*amqp.ConnectionClose](closed, 0)
	closed.Write(frames[last:])
	closed.Send(0, &amqp.ConnectionCloseOk{})
	move.finish(t)
	closed.ExpectEnd()

	again := bt.NewProducer(t, c.Address("b1"), "p")
	again.PublishSequences("q", 1)
	again.ExpectSequences("q", 1)
}
