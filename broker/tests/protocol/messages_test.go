package protocol

import (
	"fmt"
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestBehaviour07Permissions(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t)
	bt.AddUser(t, b, "^c", "^w", "^r")
	owner := bt.OpenChannelRaw(t, address)
	for _, q := range []string{"c", "w", "r"} {
		owner.Declare(q, bt.DurableQueue)
		bt.Call[*amqp.ExchangeDeclareOk](owner, &amqp.ExchangeDeclare{Exchange: q + "x", Type: "direct"})
	}
	refused := func(action, kind, name string) string {
		return fmt.Sprintf("ACCESS_REFUSED - %s access to %s '%s' in vhost '/' refused for user 'u'", action, kind, name)
	}
	for _, test := range []struct {
		do   amqp.Method // a BasicPublish is sent with a body
		text string      // the expected error; "" if the method is allowed
	}{
		{&amqp.QueueDeclare{Queue: "c2"}, ""},
		{&amqp.QueueDeclare{Queue: "z"}, refused("configure", "queue", "z")},
		{&amqp.QueueDeclare{Queue: "w", Passive: true}, ""},
		{&amqp.QueueDelete{Queue: "r"}, refused("configure", "queue", "r")},
		{&amqp.QueuePurge{Queue: "r"}, ""},
		{&amqp.QueuePurge{Queue: "w"}, refused("read", "queue", "w")},
		{&amqp.QueueBind{Queue: "w", Exchange: "rx"}, ""},
		{&amqp.QueueBind{Queue: "r", Exchange: "rx"}, refused("write", "queue", "r")},
		{&amqp.QueueBind{Queue: "w", Exchange: "wx"}, refused("read", "exchange", "wx")},
		{&amqp.ExchangeDeclare{Exchange: "cy", Type: "direct"}, ""},
		{&amqp.ExchangeDeclare{Exchange: "z", Type: "direct"}, refused("configure", "exchange", "z")},
		{&amqp.ExchangeDelete{Exchange: "rx"}, refused("configure", "exchange", "rx")},
		{&amqp.ExchangeBind{Destination: "wx", Source: "rx"}, ""},
		{&amqp.ExchangeBind{Destination: "rx", Source: "rx"}, refused("write", "exchange", "rx")},
		{&amqp.BasicGet{Queue: "r"}, ""},
		{&amqp.BasicGet{Queue: "w"}, refused("read", "queue", "w")},
		{&amqp.BasicConsume{Queue: "r"}, ""},
		{&amqp.BasicConsume{Queue: "w"}, refused("read", "queue", "w")},
		{&amqp.BasicPublish{Exchange: "rx"}, refused("write", "exchange", "rx")},
		{&amqp.BasicPublish{}, refused("write", "exchange", "amq.default")},
	} {
		c := bt.OpenRaw(t, address, bt.RawOptions{User: "u", Password: "u"})
		c.OpenChannel(1)
		if p, ok := test.do.(*amqp.BasicPublish); ok {
			c.Publish(p.Exchange, "k", "body")
		} else {
			c.Send(1, test.do)
		}
		_, m := c.Method()
		if e, ok := m.(*amqp.ChannelClose); ok != (test.text != "") || (ok && (e.ReplyCode != 403 || e.ReplyText != test.text)) {
			t.Errorf("%T %+v is answered with %+v, want the refusal %q (empty for none)", test.do, test.do, m, test.text)
		}
	}
}

func TestBehaviour07RevokingPermissionsTakesEffect(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t)
	bt.AddUser(t, b, ".*", ".*", ".*")
	c := bt.OpenRaw(t, address, bt.RawOptions{User: "u", Password: "u"})
	c.OpenChannel(1)
	c.Declare("q")
	bt.Call[*amqp.ConfirmSelectOk](c, &amqp.ConfirmSelect{})
	c.Publish("", "q", "one")
	bt.Receive[*amqp.BasicAck](c, 1)
	bt.AddUser(t, b, ".*", "", ".*")
	c.Publish("", "q", "two")
	c.ExpectChannelError(403, "ACCESS_REFUSED - write access to exchange 'amq.default' in vhost '/' refused for user 'u'")
}

func TestBehaviour08Names(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := bt.OpenChannelRaw(t, address)
	if ok := bt.Call[*amqp.QueueDeclareOk](c, &amqp.QueueDeclare{Queue: "a\r\nb", Exclusive: true}); ok.Queue != "ab" {
		t.Errorf("declared %q, want ab", ok.Queue)
	}
	ok := bt.Call[*amqp.QueueDeclareOk](c, &amqp.QueueDeclare{Exclusive: true})
	if !strings.HasPrefix(ok.Queue, "amq.gen-") || len(ok.Queue) != len("amq.gen-")+22 {
		t.Errorf("the generated name is %q, want amq.gen- and 22 characters", ok.Queue)
	}
	// From here on, an empty queue name refers to the queue that was just declared.
	bt.Call[*amqp.QueueBindOk](c, &amqp.QueueBind{Exchange: "amq.direct"})
	c.Publish("amq.direct", ok.Queue, "by its name as the key")
	bt.Call[*amqp.BasicGetOk](c, &amqp.BasicGet{})
	c.Content()
	consumed := bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{})
	if !strings.HasPrefix(consumed.ConsumerTag, "amq.ctag-") {
		t.Errorf("the generated tag is %q, want the prefix amq.ctag-", consumed.ConsumerTag)
	}
	bt.Call[*amqp.QueueUnbindOk](c, &amqp.QueueUnbind{Exchange: "amq.direct"})
	bt.Call[*amqp.QueuePurgeOk](c, &amqp.QueuePurge{})
	// Without a declared queue, an empty name is an error.
	const text = "NOT_FOUND - no previously declared queue"
	runRefusals(t, address, false, []refusal{
		{"basic.get", sends(&amqp.BasicGet{}), 404, text},
		{"basic.consume", sends(&amqp.BasicConsume{}), 404, text},
		{"queue.bind", sends(&amqp.QueueBind{Exchange: "amq.direct"}), 404, text},
		{"queue.purge", sends(&amqp.QueuePurge{}), 404, text},
		{"queue.delete", sends(&amqp.QueueDelete{}), 404, text},
	})
}

func TestBehaviour09PredeclaredExchanges(t *testing.T) {
	t.Parallel()
	c := bt.StartWithRaw(t)
	for name, kind := range map[string]string{
		"amq.direct": "direct", "amq.fanout": "fanout", "amq.topic": "topic",
		"amq.headers": "headers", "amq.match": "headers", "amq.rabbitmq.trace": "topic",
	} {
		internal := name == "amq.rabbitmq.trace"
		bt.Call[*amqp.ExchangeDeclareOk](c, &amqp.ExchangeDeclare{Exchange: name, Type: kind, Durable: true, Internal: internal})
		bt.Call[*amqp.ExchangeDeclareOk](c, &amqp.ExchangeDeclare{Exchange: name, Passive: true})
	}
}

func TestBehaviour10PassiveDeclareComparesNothing(t *testing.T) {
	t.Parallel()
	c := bt.StartWithRaw(t)
	c.Declare("q", bt.DurableQueue)
	c.Publish("", "q", "one")
	c.Publish("", "q", "two")
	ok := bt.Call[*amqp.QueueDeclareOk](c, &amqp.QueueDeclare{
		Queue: "q", Passive: true, AutoDelete: true, Arguments: amqp.Table{"x-expires": int32(1)},
	})
	if ok.Queue != "q" || ok.MessageCount != 2 || ok.ConsumerCount != 0 {
		t.Errorf("declare-ok is %+v, want q with 2 messages and no consumers", ok)
	}
	bt.Call[*amqp.ExchangeDeclareOk](c, &amqp.ExchangeDeclare{Exchange: "amq.topic", Type: "nonsense", Passive: true})
}

func TestBehaviour11UnknownDeliveryTag(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	const text = "PRECONDITION_FAILED - unknown delivery tag "
	held := func(then ...amqp.Method) func(*bt.Raw) {
		return func(c *bt.Raw) {
			c.Declare("q" + c.Socket.LocalAddr().String())
			for range 3 {
				c.Publish("", "q"+c.Socket.LocalAddr().String(), "body")
				c.Get("")
			}
			c.Send(1, then...)
		}
	}
	runRefusals(t, address, false, []refusal{
		{"ack", sends(&amqp.BasicAck{DeliveryTag: 1}), 406, text + "1"},
		{"ack of tag 0", sends(&amqp.BasicAck{}), 406, text + "0"},
		{"nack", sends(&amqp.BasicNack{DeliveryTag: 5}), 406, text + "5"},
		{"reject", sends(&amqp.BasicReject{DeliveryTag: 5}), 406, text + "5"},
		{"double ack", held(&amqp.BasicAck{DeliveryTag: 2}, &amqp.BasicAck{DeliveryTag: 2}), 406, text + "2"},
		{"multiple ack of a settled tag", held(&amqp.BasicAck{DeliveryTag: 2}, &amqp.BasicAck{DeliveryTag: 2, Multiple: true}), 406, text + "2"},
		{"multiple ack beyond the last tag", held(&amqp.BasicAck{DeliveryTag: 9, Multiple: true}), 406, text + "9"},
	})
	c := bt.OpenChannelRaw(t, address)
	c.Send(1, &amqp.BasicAck{Multiple: true}, &amqp.BasicNack{Multiple: true}) // Settling all deliveries is valid even if there are none.
	c.ExpectSilence()
	held(&amqp.BasicAck{DeliveryTag: 2, Multiple: true})(c)
	c.Send(1, &amqp.BasicAck{Multiple: true})
	if ok := bt.Call[*amqp.QueueDeleteOk](c, &amqp.QueueDelete{}); ok.MessageCount != 0 {
		t.Errorf(bt.BrokenPromise+"%d messages are left, want 0", ok.MessageCount)
	}
}

func TestBehaviour12NotImplemented(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	const not = "NOT_IMPLEMENTED - "
	runRefusals(t, address, true, []refusal{
		{"recover without requeue", sends(&amqp.BasicRecover{}), 540, not + "requeue=false"},
		{"immediate", func(c *bt.Raw) {
			c.Publish("", "k", "body", func(m *amqp.BasicPublish, _ *amqp.Properties) { m.Immediate = true })
		}, 540, not + "immediate=true"},
		{"prefetch size", sends(&amqp.BasicQos{PrefetchSize: 7}), 540, not + "prefetch_size!=0 (7)"},
		{"flow off", sends(&amqp.ChannelFlow{}), 540, not + "active=false"},
	})
}

func TestBehaviour12RecoverRequeues(t *testing.T) {
	t.Parallel()
	c := bt.StartWithRaw(t)
	c.Declare("q")
	c.PublishNumbers("q", 3)
	for range 3 {
		c.Get("q")
	}
	bt.Call[*amqp.BasicRecoverOk](c, &amqp.BasicRecover{Requeue: true})
	for i := range 3 {
		ok, _, body := c.Get("q")
		if body != fmt.Sprint(i) || !ok.Redelivered || ok.DeliveryTag != uint64(i+4) {
			t.Errorf(bt.BrokenPromise+"basic.get number %d returned %q, %+v; want the messages in order, redelivered, with new tags", i, body, ok)
		}
	}
}

func TestBehaviour15ReturnComesBeforeItsConfirm(t *testing.T) {
	t.Parallel()
	c := bt.StartWithRaw(t)
	c.Declare("q")
	bt.Call[*amqp.ConfirmSelectOk](c, &amqp.ConfirmSelect{})
	for i := uint64(1); i <= 20; i++ {
		c.Publish("", "nowhere", "lost", bt.Mandatory)
		returned := bt.Receive[*amqp.BasicReturn](c, 1)
		if returned.ReplyCode != 312 || returned.ReplyText != "NO_ROUTE" || returned.RoutingKey != "nowhere" {
			t.Fatalf("basic.return is %+v, want 312 NO_ROUTE for the key \"nowhere\"", returned)
		}
		if _, body := c.Content(); body != "lost" {
			t.Fatalf("the returned body is %q, want \"lost\"", body)
		}
		if ack := bt.Receive[*amqp.BasicAck](c, 1); ack.DeliveryTag != 2*i-1 {
			t.Fatalf("round %d: got %+v, want the confirm of the returned message", i, ack)
		}
		c.Publish("", "nowhere", "dropped and confirmed")
		if ack := bt.Receive[*amqp.BasicAck](c, 1); ack.DeliveryTag != 2*i {
			t.Fatalf("round %d: got %+v, want the confirm of the second publish", i, ack)
		}
	}
	// Publish an unroutable message that spans several frames.
	large := strings.Repeat("x", 20_000)
	c.Publish("", "nowhere", large, bt.Mandatory)
	bt.Receive[*amqp.BasicReturn](c, 1)
	if _, body := c.Content(); body != large {
		t.Errorf("returned %d bytes, want the 20000 that were published", len(body))
	}
	bt.Receive[*amqp.BasicAck](c, 1)
	c.Publish("", "nowhere", large)
	bt.Receive[*amqp.BasicAck](c, 1)
}

func TestBehaviour15PublishToADeletedQueueIsConfirmed(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := bt.OpenChannelRaw(t, address)
	bt.Call[*amqp.ConfirmSelectOk](c, &amqp.ConfirmSelect{})
	for i := range 20 {
		c.Declare("q", bt.DurableQueue)
		c.Publish("", "q", "body")
		other := bt.OpenChannelRaw(t, address)
		bt.Call[*amqp.QueueDeleteOk](other, &amqp.QueueDelete{Queue: "q"})
		if ack := bt.Receive[*amqp.BasicAck](c, 1); ack.DeliveryTag != uint64(i+1) {
			t.Fatalf("publish %d: got %+v, want its confirm", i, ack)
		}
	}
}

func TestBehaviour24DeliveryCount(t *testing.T) {
	t.Parallel()
	c := bt.StartWithRaw(t)
	for _, kind := range []string{"quorum", "classic"} {
		c.Declare(kind, bt.DurableQueue, func(m *amqp.QueueDeclare) { m.Arguments = amqp.Table{"x-queue-type": kind} })
		c.Publish("", kind, "body", func(_ *amqp.BasicPublish, p *amqp.Properties) {
			p.Headers, p.ContentType = amqp.Table{"a": "b"}, "text/plain"
		})
		for i := range 3 {
			ok, p, body := c.Get(kind)
			count, counted := p.Headers["x-delivery-count"]
			if ok.Redelivered != (i > 0) || counted != (i > 0 && kind == "quorum") || (counted && count != int64(i)) {
				t.Errorf("%s, delivery %d: redelivered %v, headers %v; want redeliveries marked, and counted only by quorum queues", kind, i, ok.Redelivered, p.Headers)
			}
			if body != "body" || p.Headers["a"] != "b" || p.ContentType != "text/plain" {
				t.Errorf("%s, delivery %d: got %q, %+v; want the body and properties unchanged", kind, i, body, p)
			}
			c.Send(1, &amqp.BasicNack{DeliveryTag: ok.DeliveryTag, Requeue: true})
		}
	}
}

func TestBehaviour26ConsumerCancelNotify(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := bt.OpenChannelRaw(t, address)
	old := bt.OpenRaw(t, address, bt.RawOptions{Capabilities: amqp.Table{"nothing": true}})
	old.OpenChannel(1)
	c.Declare("q", bt.DurableQueue)
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q", ConsumerTag: "one"})
	bt.Call[*amqp.BasicConsumeOk](old, &amqp.BasicConsume{Queue: "q", ConsumerTag: "two"})
	other := bt.OpenChannelRaw(t, address)
	bt.Call[*amqp.QueueDeleteOk](other, &amqp.QueueDelete{Queue: "q"})
	if m := bt.Receive[*amqp.BasicCancel](c, 1); m.ConsumerTag != "one" || !m.NoWait {
		t.Errorf("basic.cancel is %+v, want the tag 'one' and no-wait", m)
	}
	old.ExpectSilence()
	// The cancelled consumer's tag can be used again.
	c.Declare("r")
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "r", ConsumerTag: "one"})
}

func TestBehaviour28RoundRobin(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	a, b := bt.OpenChannelRaw(t, address), bt.OpenChannelRaw(t, address)
	a.Declare("q", bt.DurableQueue)
	for _, c := range []*bt.Raw{a, b} {
		bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q", NoAck: true})
	}
	p := bt.OpenChannelRaw(t, address)
	const n = 10
	p.PublishNumbers("q", n)
	for i := range n / 2 {
		_, first := a.Delivery()
		_, second := b.Delivery()
		if got := []string{first, second}; fmt.Sprint(got) != fmt.Sprint([]int{2 * i, 2*i + 1}) {
			t.Errorf(bt.BrokenPromise+"round %d delivered %v, want the next two messages, one to each consumer", i, got)
		}
	}
}

func TestBehaviour28PrefetchPerConsumer(t *testing.T) {
	t.Parallel()
	c := bt.StartWithRaw(t)
	c.Declare("q", bt.DurableQueue)
	bt.Call[*amqp.BasicQosOk](c, &amqp.BasicQos{PrefetchCount: 2})
	for range 10 {
		c.Publish("", "q", "body")
	}
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q"})
	c.Delivery()
	d, _ := c.Delivery()
	c.ExpectSilence()
	c.Send(1, &amqp.BasicAck{DeliveryTag: d.DeliveryTag})
	if d, _ := c.Delivery(); d.DeliveryTag != 3 {
		t.Errorf("got %+v, want delivery tag 3", d)
	}
	// A second consumer has its own prefetch of two.
	c.Send(1, &amqp.BasicConsume{Queue: "q"})
	bt.Receive[*amqp.BasicConsumeOk](c, 1)
	c.Delivery()
	c.Delivery()
	c.ExpectSilence()
}

func TestBehaviour28PrefetchSharedByTheChannel(t *testing.T) {
	t.Parallel()
	c := bt.StartWithRaw(t)
	c.Declare("q", bt.DurableQueue)
	bt.Call[*amqp.BasicQosOk](c, &amqp.BasicQos{PrefetchCount: 3, Global: true})
	for range 10 {
		c.Publish("", "q", "body")
	}
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q"})
	for range 3 {
		c.Delivery()
	}
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q"})
	c.ExpectSilence()
	c.Send(1, &amqp.BasicAck{DeliveryTag: 3, Multiple: true})
	for range 3 {
		c.Delivery()
	}
	c.ExpectSilence()
}

func TestBehaviour29TransientQueuesAreAccepted(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := bt.OpenChannelRaw(t, address)
	bt.Call[*amqp.QueueDeclareOk](c, &amqp.QueueDeclare{Queue: "q"})
	c.Publish("", "q", "body")
	// Once the broker has answered the next declare, other connections see the publish above.
	bt.Call[*amqp.QueueDeclareOk](c, &amqp.QueueDeclare{Queue: "q", Passive: true})
	other := bt.OpenChannelRaw(t, address)
	if _, _, body := other.Get("q"); body != "body" {
		t.Errorf("message body = %q, want \"body\"", body)
	}
}
