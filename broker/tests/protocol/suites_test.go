package protocol

import (
	"errors"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// The test suites of client libraries rely on these behaviours, which were observed in RabbitMQ
// 3.10.

func TestBehaviourTheAnswerToADeleteComesBeforeTheCancel(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := bt.OpenRaw(t, address, bt.RawOptions{Capabilities: amqp.Table{"consumer_cancel_notify": true}})
	c.OpenChannel(1)
	c.Declare("q")
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q", ConsumerTag: "one"})
	bt.Call[*amqp.QueueDeleteOk](c, &amqp.QueueDelete{Queue: "q"})
	if m := bt.Receive[*amqp.BasicCancel](c, 1); m.ConsumerTag != "one" {
		t.Errorf("the cancelled consumer is %q, want 'one'", m.ConsumerTag)
	}
}

func TestBehaviourWaitingConsumerIsServedBeforeGet(t *testing.T) {
	t.Parallel()
	c := bt.StartWithRaw(t)
	c.Declare("q")
	for range 20 {
		c.Send(1, &amqp.BasicConsume{Queue: "q", ConsumerTag: "one", NoAck: true})
		c.Publish("", "q", "m")
		c.Send(1, &amqp.BasicGet{Queue: "q"})
		bt.Receive[*amqp.BasicConsumeOk](c, 1)
		// The delivery and get-empty may arrive in either order.
		delivered, empty := false, false
		for !delivered || !empty {
			switch _, m := c.Method(); m.(type) {
			case *amqp.BasicDeliver:
				c.Content()
				delivered = true
			case *amqp.BasicGetEmpty:
				empty = true
			default:
				t.Fatalf("got %T, want a delivery or get-empty", m)
			}
		}
		bt.Call[*amqp.BasicCancelOk](c, &amqp.BasicCancel{ConsumerTag: "one"})
	}
}

func TestBehaviourFullQueueDropsRequeuedMessageFirst(t *testing.T) {
	t.Parallel()
	c := bt.StartWithRaw(t)
	c.Declare("q", func(m *amqp.QueueDeclare) { m.Arguments = amqp.Table{"x-max-length": int32(1)} })
	for range 20 {
		c.Publish("", "q", "first")
		ok, _, _ := c.Get("q")
		c.Publish("", "q", "second")
		c.Send(1, &amqp.BasicNack{DeliveryTag: ok.DeliveryTag, Requeue: true})
		if _, _, body := c.Get("q"); body != "second" {
			t.Fatalf(bt.BrokenPromise+"got the %s message, want the second", body)
		}
	}
}

func TestBehaviourAccessRequest(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	if ok := bt.Call[*amqp.AccessRequestOk](bt.OpenChannelRaw(t, address), &amqp.AccessRequest{Realm: "/data", Active: true}); ok.Ticket != 1 {
		t.Errorf("the ticket is %d, want 1", ok.Ticket)
	}
}

func TestBehaviourConsumeArguments(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	for _, c := range []struct {
		arguments amqp.Table
		text      string // the error after "invalid arg '"; "" if the arguments are accepted
	}{
		{amqp.Table{"x-priority": int16(3), "x-credit": amqp.Table{}, "x-cancel-on-ha-failover": true}, ""},
		{amqp.Table{"x-priority": "high"}, `x-priority' for queue 'q' in vhost '/': "expected integer, got longstr"`},
		{amqp.Table{"x-priority": nil}, `x-priority' for queue 'q' in vhost '/': "expected integer, got void"`},
		{amqp.Table{"x-cancel-on-ha-failover": int32(1)}, `x-cancel-on-ha-failover' for queue 'q' in vhost '/': {unacceptable_type,signedint}`},
		{amqp.Table{"x-stream-offset": "first"}, `x-stream-offset' for queue 'q' in vhost '/' of queue type rabbit_classic_queue`},
	} {
		client := bt.OpenChannelRaw(t, address)
		client.Declare("q", bt.DurableQueue)
		client.Send(1, &amqp.BasicConsume{Queue: "q", Arguments: c.arguments})
		if c.text == "" {
			bt.Receive[*amqp.BasicConsumeOk](client, 1)
			continue
		}
		client.ExpectChannelError(406, "PRECONDITION_FAILED - invalid arg '"+c.text)
	}
}

func TestBehaviourCCAndBCC(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	ch := bt.OpenChannel(t, bt.Dial(t, address))
	bt.Must(t, ch.Confirm(false))
	for _, q := range []string{"a", "b", "c"} {
		bt.DeclareQueue(t, ch, q, nil)
	}
	headers := amqp091.Table{"CC": []any{"b", "a", int32(1)}, "BCC": []any{"c"}, "x": "y"}
	confirm, err := ch.PublishWithDeferredConfirmWithContext(t.Context(), "", "a", true, false, amqp091.Publishing{Headers: headers, Body: []byte("m")})
	bt.Must(t, err)
	if ok, err := confirm.WaitContext(t.Context()); !ok || err != nil {
		t.Fatalf("publish confirmed: %v, error %v; want a confirm", ok, err)
	}
	for _, q := range []string{"a", "b", "c"} {
		d, ok, err := ch.Get(q, true)
		if _, seen := d.Headers["BCC"]; !ok || err != nil || seen || d.Headers["x"] != "y" || len(d.Headers["CC"].([]any)) != 3 {
			t.Errorf("get from %s: found %t, error %v, headers %v; want the headers CC and x, but not BCC", q, ok, err, d.Headers)
		}
		if _, again, _ := ch.Get(q, true); again {
			t.Errorf(bt.BrokenPromise+"%s has the message twice", q)
		}
	}
	closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
	bt.Must(t, ch.PublishWithContext(t.Context(), "", "a", false, false, amqp091.Publishing{Headers: amqp091.Table{"CC": "b"}}))
	if e, want := <-closed, `PRECONDITION_FAILED - invalid message: {unacceptable_type_in_header,"CC",longstr}`; e == nil || e.Reason != want {
		t.Errorf("the channel closed with %v, want %s", e, want)
	}
}

// A message expires in queue d1 and is dead-lettered to d0, where it expires again and is
// dead-lettered to w. The consumer of w republishes the message to d1 with the headers it received.
func TestBehaviourRepublishingIsNotADeadLetterCycle(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	ch := bt.OpenChannel(t, bt.Dial(t, address))
	for name, to := range map[string]string{"d1": "d0", "d0": "w", "w": ""} {
		var arguments amqp091.Table
		if to != "" {
			arguments = amqp091.Table{"x-message-ttl": int32(1), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": to}
		}
		bt.DeclareQueue(t, ch, name, arguments)
	}
	arrived, err := ch.Consume("w", "", true, false, false, false, nil)
	bt.Must(t, err)
	m := amqp091.Publishing{Body: []byte("again")}
	for i := range 4 {
		bt.Must(t, ch.PublishWithContext(t.Context(), "", "d1", false, false, m))
		select {
		case d := <-arrived:
			m.Headers = d.Headers
		case <-time.After(10 * time.Second):
			t.Fatalf("in round %d, the message did not come back to queue w within 10 s", i)
		}
	}
	deaths := m.Headers["x-death"].([]any)
	if count := deaths[0].(amqp091.Table)["count"]; len(deaths) != 2 || count != int64(4) {
		t.Errorf("x-death is %v, want 2 entries, the first with count 4", deaths)
	}
}

func TestExchangesThatAreNotDurableAreGoneAfterARestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	at := func(c *broker.Config) { c.Data = dir }
	b, address := bt.StartBroker(t, at)
	ch := bt.OpenChannel(t, bt.Dial(t, address))
	bt.DeclareQueue(t, ch, "q", nil)
	for name, durable := range map[string]bool{"kept": true, "gone": false} {
		bt.Must(t, ch.ExchangeDeclare(name, "fanout", durable, false, false, false, nil))
		bt.Must(t, ch.QueueBind("q", "", name, false, nil))
	}
	bt.Must(t, b.Stop(t.Context()))
	_, address = bt.StartBroker(t, at)
	conn := bt.Dial(t, address)
	bt.Must(t, bt.OpenChannel(t, conn).ExchangeDeclarePassive("kept", "fanout", true, false, false, false, nil))
	err := bt.OpenChannel(t, conn).ExchangeDeclarePassive("gone", "fanout", false, false, false, false, nil)
	var refusal *amqp091.Error
	if !errors.As(err, &refusal) || refusal.Code != amqp091.NotFound {
		t.Errorf("looking up a transient exchange after a restart returned %v, want 404", err)
	}
}
