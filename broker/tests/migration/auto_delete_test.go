package migration

import (
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func declareAutoDelete(c bt.Client, name string) {
	c.T.Helper()
	bt.ValueOf[amqp091.Queue](c.T)(c.QueueDeclare(name, true, true, false, false, nil))
}

func TestADurableAutoDeleteQueueComesWithItsMessages(t *testing.T) {
	t.Parallel()
	const messages = 250 // more than a bridge's prefetch
	s := startSides(t)
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	declareAutoDelete(old, "q")
	old.PublishConfirmed("q", bt.Texts(strings.Join(bt.Numbers(messages), " "))...)
	bt.ExpectAnswer(t, s.here, bt.Guest, "POST", "migration/look", s.body(), 200, "auto-delete-queues")
	s.start()
	s.request("drain")
	s.awaitStep(apitypes.StepReady)
	declareAutoDelete(here, "q")
	here.ExpectQueue("q", strings.Join(bt.Numbers(messages), " "))
	old.ExpectReady("q", 0) // The bridge was never its consumer.
}

func TestABridgeEndsNoAutoDeleteQueue(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	declareAutoDelete(old, "q")
	old.PublishConfirmed("q", bt.Texts("first")...)
	s.start()
	d := bt.Next(t, consumeWithAcks(here, "q", "first", false))
	bt.Must(t, d.Ack(false))
	first := bt.Get[apitypes.Queue](t, s.old, "queues/%2f/q")
	if first.Consumers > 0 {
		t.Errorf("the old broker's queue has %d consumers, want none", first.Consumers)
	}
	s.awaitBridge("q", "the message to count", func(q apitypes.MigrationQueue) bool { return q.Moved == 1 && q.InFlight == 0 })

	bt.Must(t, here.Cancel("first", false))
	wait.For(t, "a new copy of the old broker's queue", func() bool { return bt.HasQueue(t, s.here, "q") })
	deliveries := consumeWithAcks(old, "q", "second", false)
	here.PublishConfirmed("q", bt.Texts("second")...)
	if d := bt.Next(t, deliveries); string(d.Body) != "second" {
		t.Errorf("got %q at the old broker, want the second message", d.Body)
	}
	here.ExpectReady("q", 0)
}

func TestAMirroredQueueStaysMirrored(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	bt.Request(t, s.old, bt.Guest, "PUT", "policies/%2f/ha", `{"pattern":"^mirrored$","definition":{"ha-mode":"all"}}`, 201)
	for _, name := range []string{"mirrored", "transient"} {
		bt.ValueOf[amqp091.Queue](t)(bt.NewClient(t, s.old).QueueDeclare(name, false, false, false, false, nil))
	}
	if report := bt.Request(t, s.here, bt.Guest, "POST", "migration/look", s.body(), 200); !strings.Contains(report, `["transient"]`) {
		t.Errorf("the report is %s, want it to name only the transient queue", report)
	}
	s.start()
	isStored := func(name string) bool {
		return entry.GroupID(bt.Get[apitypes.Queue](t, s.here, "queues/%2f/"+name).Group) < entry.Volatile
	}
	if got := fmt.Sprint(isStored("mirrored"), isStored("transient")); got != "true false" {
		t.Errorf("the mirrored and the transient queue are stored: %s, want true false", got)
	}
}
