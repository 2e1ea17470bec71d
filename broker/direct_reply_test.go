package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// replyTo is the pseudo-queue that requesters consume from and set as their reply_to.
const replyTo = "amq.rabbitmq.reply-to"

func asking(_ *amqp.BasicPublish, p *amqp.Properties) { p.ReplyTo = replyTo }

// requester consumes answers on channel 1.
func requester(t testing.TB, address string) *rawClient {
	t.Helper()
	c := openChannelRaw(t, address)
	if ok := call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: replyTo, ConsumerTag: "answers", NoAck: true}); ok.ConsumerTag != "answers" {
		t.Fatalf("consume-ok is %+v, want the tag answers", ok)
	}
	return c
}

// asked receives a request and returns its reply_to.
func (c *rawClient) asked(body string) string {
	c.t.Helper()
	receive[*amqp.BasicDeliver](c, 1)
	p, got := c.content()
	if got != body || !strings.HasPrefix(p.ReplyTo, (replyTo+".")) || len(p.ReplyTo) != len((replyTo+"."))+22 {
		c.t.Fatalf("the request is %q with reply_to %q, want %q with a generated name", got, p.ReplyTo, body)
	}
	return p.ReplyTo
}

func (c *rawClient) answered(body, name string) {
	c.t.Helper()
	if d, got := c.delivery(); got != body || d.ConsumerTag != "answers" || d.RoutingKey != name || d.Exchange != "" || d.Redelivered {
		c.t.Fatalf("the reply is %q in %+v, want %q routed to %s", got, d, body, name)
	}
}

func TestBehaviour22DirectReplyTo(t *testing.T) {
	_, address := startBroker(t)
	client, server := requester(t, address), openChannelRaw(t, address)
	server.declare("rpc", func(m *amqp.QueueDeclare) { m.Exclusive = false })
	call[*amqp.BasicConsumeOk](server, &amqp.BasicConsume{Queue: "rpc", NoAck: true})
	client.publish("", "rpc", "one", asking, func(_ *amqp.BasicPublish, p *amqp.Properties) { p.CorrelationID, p.Type = "c", "t" })
	receive[*amqp.BasicDeliver](server, 1)
	p, _ := server.content()
	if p.CorrelationID != "c" || p.Type != "t" {
		t.Errorf("the other properties became %+v", p)
	}
	client.publish("", "rpc", "", asking)
	client.publish("", "rpc", strings.Repeat("x", 300_000), asking)
	name := server.asked("")
	server.asked(strings.Repeat("x", 300_000))
	if p.ReplyTo != name {
		t.Errorf("reply_to is %q, want %q again", p.ReplyTo, name)
	}
	// Any other reply_to is left unchanged.
	client.publish("", "rpc", "own", func(_ *amqp.BasicPublish, p *amqp.Properties) { p.ReplyTo = "mine" })
	receive[*amqp.BasicDeliver](server, 1)
	if p, _ = server.content(); p.ReplyTo != "mine" {
		t.Errorf("reply_to became %q, want mine", p.ReplyTo)
	}

	for _, passive := range []bool{false, true} {
		ok := call[*amqp.QueueDeclareOk](server, &amqp.QueueDeclare{Queue: name, Passive: passive})
		if ok.Queue != name || ok.MessageCount != 0 || ok.ConsumerCount != 1 {
			t.Errorf("declare-ok is %+v, want the reply name with no messages and 1 consumer", ok)
		}
	}
	call[*amqp.ConfirmSelectOk](server, &amqp.ConfirmSelect{})
	server.publish("", name, "answer", mandatory)
	client.answered("answer", name)
	server.acked(1)
	server.publish("amq.direct", name, "by another exchange", mandatory)
	receive[*amqp.BasicReturn](server, 1)
	server.content()
	server.acked(2)

	// When the requester cancels, its name is gone; it may consume again.
	call[*amqp.BasicCancelOk](client, &amqp.BasicCancel{ConsumerTag: "answers"})
	nobodyWaits(t, address, name)
	server.publish("", name, "late", mandatory)
	if r := receive[*amqp.BasicReturn](server, 1); r.ReplyCode != 312 {
		t.Errorf("basic.return is %+v, want code 312", r)
	}
	server.content()
	server.acked(3)
	call[*amqp.BasicConsumeOk](client, &amqp.BasicConsume{Queue: replyTo, ConsumerTag: "answers", NoAck: true})
	client.publish("", "rpc", "two", asking)
	again := server.asked("two")
	if again == name {
		t.Error("a second consumer has the first one's name")
	}
	// Closing the channel also removes the name.
	call[*amqp.ChannelCloseOk](client, &amqp.ChannelClose{})
	nobodyWaits(t, address, again)
}

// nobodyWaits polls until a reply name no longer exists.
func nobodyWaits(t testing.TB, address, name string) {
	t.Helper()
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); {
		c := openChannelRaw(t, address)
		c.send(1, &amqp.QueueDeclare{Queue: name, Passive: true})
		if _, m := c.method(); m.ID() == amqp.IDChannelClose {
			if e := m.(*amqp.ChannelClose); e.ReplyCode != 404 || e.ReplyText != "NOT_FOUND - no queue '"+name+"' in vhost '/'" {
				t.Errorf("got %+v, want 404 for the reply name", e)
			}
			return
		}
	}
	t.Fatalf("%s is still there", name)
}

// The expected answers come from RabbitMQ 3.10.8.
func TestBehaviour22WhatIsRefused(t *testing.T) {
	_, address := startBroker(t)
	client := requester(t, address)
	server := openChannelRaw(t, address)
	server.declare("rpc", func(m *amqp.QueueDeclare) { m.Exclusive = false })
	call[*amqp.BasicConsumeOk](server, &amqp.BasicConsume{Queue: "rpc", NoAck: true})
	client.publish("", "rpc", "ask", asking)
	name := server.asked("ask")
	missing := func(name string) string { return "NOT_FOUND - no queue '" + name + "' in vhost '/'" }
	for _, c := range []struct {
		do   amqp.Method // nil: publish a request
		code uint16
		text string
	}{
		{nil, 406, "PRECONDITION_FAILED - fast reply consumer does not exist"},
		{&amqp.BasicConsume{Queue: replyTo}, 406, "PRECONDITION_FAILED - reply consumer cannot acknowledge"},
		{&amqp.BasicGet{Queue: replyTo, NoAck: true}, 404, missing(replyTo)},
		{&amqp.QueueBind{Queue: replyTo, Exchange: "amq.direct"}, 404, missing(replyTo)},
		{&amqp.QueuePurge{Queue: replyTo}, 404, missing(replyTo)},
		{&amqp.BasicConsume{Queue: name, NoAck: true}, 404, missing(name)},
		{&amqp.BasicGet{Queue: name, NoAck: true}, 404, missing(name)},
		{&amqp.QueueBind{Queue: name, Exchange: "amq.direct"}, 404, missing(name)},
		{&amqp.QueuePurge{Queue: name}, 404, missing(name)},
		{&amqp.QueueDeclare{Queue: (replyTo + ".") + "nobody"}, 404, missing((replyTo + ".") + "nobody")},
		{&amqp.QueueDeclare{Queue: replyTo + "x"}, 403, "ACCESS_REFUSED - queue name '" + replyTo + "x' contains reserved prefix 'amq.*'"},
		{&amqp.QueueDeclare{Queue: replyTo + "x", Passive: true}, 404, missing(replyTo + "x")},
	} {
		other := openChannelRaw(t, address)
		if c.do == nil {
			other.publish("", "rpc", "ask", asking)
		} else {
			other.send(1, c.do)
		}
		other.channelError(c.code, c.text)
	}
	other := openChannelRaw(t, address)
	for range 2 {
		if ok := call[*amqp.QueueDeclareOk](other, &amqp.QueueDeclare{Queue: replyTo}); ok.ConsumerCount != 1 || ok.Queue != replyTo {
			t.Errorf("declare-ok is %+v, want the pseudo-queue with 1 consumer", ok)
		}
	}
	call[*amqp.QueueDeleteOk](other, &amqp.QueueDelete{Queue: replyTo})
	call[*amqp.QueueDeleteOk](other, &amqp.QueueDelete{Queue: name})
	other.publish("", name, "answer")
	client.answered("answer", name) // It was not deleted.
	client.send(1, &amqp.BasicConsume{Queue: replyTo, ConsumerTag: "two", NoAck: true})
	client.channelError(406, "PRECONDITION_FAILED - reply consumer already set")
	client = requester(t, address)
	client.send(1, &amqp.BasicConsume{Queue: replyTo, ConsumerTag: "answers", NoAck: true})
	client.connectionError(530, "NOT_ALLOWED - attempt to reuse consumer tag 'answers'")
}

// Other brokers delete the in-memory queues of a broker that is silent for too long.
func TestDirectReplyToIsSetUpAgainAfterItsQueueWasLost(t *testing.T) {
	b, address := startBroker(t)
	client := requester(t, address)
	if _, err := b.metadata.Change(t.Context(), topology.AppendDeleteVolatile(raftgroup.TakeOps(), "b1", 0)); err != nil {
		t.Fatal(err)
	}
	if m := receive[*amqp.BasicCancel](client, 1); m.ConsumerTag != "answers" {
		t.Errorf("basic.cancel is %+v, want the tag answers", m)
	}
	call[*amqp.BasicConsumeOk](client, &amqp.BasicConsume{Queue: replyTo, ConsumerTag: "answers", NoAck: true})
	client.declare("rpc")
	client.publish("", "rpc", "ask", asking)
	_, p, _ := client.get("rpc")
	client.send(1, &amqp.QueueDeclare{Queue: p.ReplyTo, Passive: true})
	receive[*amqp.QueueDeclareOk](client, 1)
}

func TestDirectReplyToNeedsNoPermissionOfItsOwn(t *testing.T) {
	b, address := startBroker(t, overHTTP)
	addUser(t, b, "", "^amq.default$", "")
	server := openChannelRaw(t, address)
	server.declare("rpc", func(m *amqp.QueueDeclare) { m.Exclusive = false })
	call[*amqp.BasicConsumeOk](server, &amqp.BasicConsume{Queue: "rpc", NoAck: true})
	client := asUser(t, address, "u", "/")
	call[*amqp.BasicConsumeOk](client, &amqp.BasicConsume{Queue: replyTo, ConsumerTag: "answers", NoAck: true})
	client.publish("", "rpc", "ask", asking)
	name := server.asked("ask")
	server.publish("", name, "answer")
	client.answered("answer", name)
	for _, path := range []string{"queues", "bindings", "overview"} {
		if got := order(t, b, asGuest, "GET", path, "", 200); strings.Contains(got, replyTo) || path == "overview" && !strings.Contains(got, `"queues":1}`) {
			t.Errorf("%s shows the reply queue: %s", path, got)
		}
	}
}

// The requester, the queue's leader and the responder are on three different brokers.
func TestDirectReplyToInACluster(t *testing.T) {
	c := startCluster(t, 3)
	leader := c.leader(firstGroup)
	others := c.others(leader)
	client, server := requester(t, c.address(others[0])), openChannelRaw(t, c.address(others[1]))
	server.declare("rpc", durableQueue)
	call[*amqp.BasicConsumeOk](server, &amqp.BasicConsume{Queue: "rpc", NoAck: true})
	big := strings.Repeat("x", 300_000)
	var name string
	for _, body := range []string{"one", big, ""} {
		client.publish("", "rpc", body, asking)
		name = server.asked(body)
		server.publish("", name, body)
		client.answered(body, name)
	}
	client.socket.Close()
	left := func() (n int) {
		for _, broker := range c.brokers {
			broker.metadata.View(func(s *topology.State) { n += len(s.Queues("/")) })
		}
		return n
	}
	c.eventually("the queue of answers to go", func() bool { return left() == 3 })
}
