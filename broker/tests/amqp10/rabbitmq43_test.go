package amqp10

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	azure "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// These tests follow the release notes of RabbitMQ 4.3 and 4.4.

// RabbitMQ's Go client refuses delayed retry, consumer timeouts and priorities below that version.
func TestTheReportedVersionIs43(t *testing.T) {
	b, _, c := start(t)
	conn := bt.ValueOf[*azure.Conn](t)(azure.Dial(c.context(), "amqp://"+b.AMQPAddr().String(), &azure.ConnOptions{SASLType: azure.SASLTypeAnonymous()}))
	defer conn.Close()
	if got := conn.Properties()["version"]; got != "4.3.0" {
		t.Errorf("got the version %v, want 4.3.0", got)
	}
}

func TestAReturnedMessagePauses(t *testing.T) {
	_, old, c := start(t)
	const pause = 200 * time.Millisecond
	old.Declare("retry", amqp091.Table{"x-queue-type": "quorum", "x-delayed-retry-type": "returned", "x-delayed-retry-min": pause.Milliseconds()})
	old.Declare("plain", amqp091.Table{"x-queue-type": "quorum"})
	after := func(d time.Duration) azure.Annotations {
		return azure.Annotations{"x-opt-delivery-time": time.Now().Add(d).UnixMilli() + 1}
	}
	retry, plain := c.receiver("/queues/retry", azure.ReceiverOptions{}), c.receiver("/queues/plain", azure.ReceiverOptions{})
	expectPause := func(r *azure.Receiver, counts string, giveBack func() error) *azure.Message {
		t.Helper()
		began := time.Now()
		bt.Must(t, giveBack())
		m := c.next(r)
		got := fmt.Sprint(m.Header.DeliveryCount, "/", m.Annotations["x-acquired-count"])
		if waited := time.Since(began); waited < pause || got != counts {
			t.Errorf("the message came again after %v with the counts %s, want at least %v and %s", waited, got, pause, counts)
		}
		return m
	}
	modify := func(r *azure.Receiver, m *azure.Message, failed bool, d time.Duration) func() error {
		return func() error {
			return r.ModifyMessage(c.context(), m, &azure.ModifyMessageOptions{DeliveryFailed: failed, Annotations: after(d)})
		}
	}
	c.send("/queues/retry", message("m"))
	m := c.next(retry)
	m = expectPause(retry, "0/1", func() error { return retry.ReleaseMessage(c.context(), m) })
	expectPause(retry, "0/2", modify(retry, m, false, -time.Hour)) // A past time leaves the pause to the queue.

	c.send("/queues/plain", message("m"))
	m = expectPause(plain, "0/1", modify(plain, c.next(plain), false, pause))
	m = expectPause(plain, "1/2", modify(plain, m, true, pause))
	bt.Must(t, modify(plain, m, false, time.Hour)())
	c.send("/queues/plain", message("later"))
	c.expectBodies(plain, "later")
}

func TestARejectionNamesTheFullQueue(t *testing.T) {
	_, old, c := start(t)
	for name, limit := range map[string]int{"a": 9, "full": 1, "z": 9} {
		old.Declare(name, amqp091.Table{"x-max-length": limit, "x-overflow": "reject-publish"})
		old.Bind(name, "", "amq.fanout")
	}
	c.send("/exchanges/amq.fanout", message("fits"))
	for _, target := range []string{"/exchanges/amq.fanout", "/queues/full"} {
		state := c.outcome(c.sender(target), message("too much"))
		rejected, is := state.(*azure.StateRejected)
		if !is {
			t.Fatalf("%s: got %v, want rejected", target, state)
		}
		const want = "amqp:resource-limit-exceeded; queue 'full' exceeded maximum length; map[queue:full reason:maxlen]"
		if e := rejected.Error; fmt.Sprintf("%s; %s; %v", e.Condition, e.Description, e.Info) != want {
			t.Errorf("%s: got %v, want %s", target, e, want)
		}
	}
}

func TestALinkGoesOnAfterItsOwnConsumerTimeout(t *testing.T) {
	_, old, c := start(t)
	old.Declare("w", amqp091.Table{"x-queue-type": "quorum"})
	c.send("/queues/w", message("m"))
	slow := c.receiver("/queues/w", azure.ReceiverOptions{Credit: 5, Properties: map[string]any{"rabbitmq:consumer-timeout": uint64(100)}})
	late := c.next(slow)
	other := c.receiver("/queues/w", azure.ReceiverOptions{})
	c.expectBodies(other, "m")
	bt.Must(t, other.Close(c.context()))
	bt.Must(t, slow.AcceptMessage(c.context(), late))
	c.expectBodies(slow, "m")
}

// expectActivity reads the flow that says whether a link is the single active consumer.
func (s *rawSession) expectActivity(want bool) {
	s.t.Helper()
	if got := s.expect(wire.Flow)[10].Lookup("rabbitmq:active"); got.Kind != wire.Bool || got.IsTrue() != want {
		s.t.Fatalf("rabbitmq:active is %v, want %t", got, want)
	}
}

func TestAHigherPriorityBecomesTheSingleActiveConsumer(t *testing.T) {
	b, old, c := start(t)
	old.Declare("w", amqp091.Table{"x-queue-type": "quorum", "x-single-active-consumer": true})
	standby := dialRaw(t, b).begin(0, 100)
	standby.credit(standby.receiver("/queues/w", settled), 0, 10, 0)
	standby.expectActivity(true)
	main := c.receiver("/queues/w", azure.ReceiverOptions{Properties: map[string]any{"rabbitmq:priority": int32(5)}})
	standby.expectActivity(false)
	s := c.sender("/queues/w")
	c.sendRange(s, 1, 20)
	c.expectRange(main, 1, 20)
	bt.Must(t, main.Close(c.context()))
	standby.expectActivity(true)
	c.sendRange(s, 21, 21)
	standby.expectRange(21, 21)
}

func TestATimedOutDeliveryIsReleased(t *testing.T) {
	b, old, c := start(t)
	old.Declare("w", amqp091.Table{"x-queue-type": "quorum", "x-consumer-timeout": 100})
	c.send("/queues/w", message("m"))
	s := dialRaw(t, b).begin(0, 100)
	s.credit(s.receiver("/queues/w", unsettled), 0, 10, 0)
	id := s.expectMessage("m")[1].Or(0)
	f := s.expect(wire.Disposition)
	if f[0].IsTrue() || f[1].Or(9) != id || f[3].IsTrue() || f[4].Composite(new(wire.Fields)) != wire.Released {
		t.Errorf("got the disposition %v, want a sender's release that leaves delivery %d unsettled", f, id)
	}
}

func TestAGeneratedNameHasTheWantedPrefix(t *testing.T) {
	b, _, _ := start(t)
	for prefix, want := range map[string]string{"orders": `^orders-[\w-]{22}$`, "amq.delayed.": "403", fmt.Sprintf("%65s", "x"): "406"} {
		q, err := bt.NewClient(t, b).QueueDeclare("", false, false, true, false, amqp091.Table{"x-name-prefix": prefix})
		if err != nil {
			q.Name = err.Error()
		}
		if !regexp.MustCompile(want).MatchString(q.Name) {
			t.Errorf("the prefix %q gave %s, want %s", prefix, q.Name, want)
		}
	}
}
