package protocol

import (
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestBehaviour22DirectReplyTo(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	client, server := bt.Requester(t, address), bt.OpenChannelRaw(t, address)
	server.Declare("rpc", func(m *amqp.QueueDeclare) { m.Exclusive = false })
	bt.Call[*amqp.BasicConsumeOk](server, &amqp.BasicConsume{Queue: "rpc", NoAck: true})
	client.Publish("", "rpc", "one", bt.WantsReply, func(_ *amqp.BasicPublish, p *amqp.Properties) { p.CorrelationID, p.Type = "c", "t" })
	bt.Receive[*amqp.BasicDeliver](server, 1)
	p, _ := server.Content()
	if p.CorrelationID != "c" || p.Type != "t" {
		t.Errorf("the properties are %+v, want the correlation id and the type unchanged", p)
	}
	client.Publish("", "rpc", "", bt.WantsReply)
	client.Publish("", "rpc", strings.Repeat("x", 300_000), bt.WantsReply)
	name := bt.ExpectRequest(server, "")
	bt.ExpectRequest(server, strings.Repeat("x", 300_000))
	if p.ReplyTo != name {
		t.Errorf("reply_to is %q, want %q again", p.ReplyTo, name)
	}
	// Any other reply_to is left unchanged.
	client.Publish("", "rpc", "own", func(_ *amqp.BasicPublish, p *amqp.Properties) { p.ReplyTo = "mine" })
	bt.Receive[*amqp.BasicDeliver](server, 1)
	if p, _ = server.Content(); p.ReplyTo != "mine" {
		t.Errorf(bt.BrokenPromise+"reply_to became %q, want 'mine'", p.ReplyTo)
	}

	for _, passive := range []bool{false, true} {
		ok := bt.Call[*amqp.QueueDeclareOk](server, &amqp.QueueDeclare{Queue: name, Passive: passive})
		if ok.Queue != name || ok.MessageCount != 0 || ok.ConsumerCount != 1 {
			t.Errorf("declare-ok is %+v, want the reply name with no messages and 1 consumer", ok)
		}
	}
	bt.Call[*amqp.ConfirmSelectOk](server, &amqp.ConfirmSelect{})
	server.Publish("", name, "answer", bt.Mandatory)
	bt.ExpectReply(client, "answer", name)
	server.ExpectAck(1)
	server.Publish("amq.direct", name, "by another exchange", bt.Mandatory)
	bt.Receive[*amqp.BasicReturn](server, 1)
	server.Content()
	server.ExpectAck(2)

	// Cancelling the consumer removes the reply name (the unique name that the broker had put into
	// reply_to). The requester may then consume again.
	bt.Call[*amqp.BasicCancelOk](client, &amqp.BasicCancel{ConsumerTag: "answers"})
	nobodyWaits(t, address, name)
	server.Publish("", name, "late", bt.Mandatory)
	if r := bt.Receive[*amqp.BasicReturn](server, 1); r.ReplyCode != 312 {
		t.Errorf("basic.return is %+v, want code 312", r)
	}
	server.Content()
	server.ExpectAck(3)
	bt.Call[*amqp.BasicConsumeOk](client, &amqp.BasicConsume{Queue: bt.ReplyTo, ConsumerTag: "answers", NoAck: true})
	client.Publish("", "rpc", "two", bt.WantsReply)
	again := bt.ExpectRequest(server, "two")
	if again == name {
		t.Error("the second consumer got the first consumer's reply name, want a new name")
	}
	// Closing the channel also removes the name.
	bt.Call[*amqp.ChannelCloseOk](client, &amqp.ChannelClose{})
	nobodyWaits(t, address, again)
}

// nobodyWaits polls until a reply name no longer exists.
func nobodyWaits(t testing.TB, address, name string) {
	t.Helper()
	wait.For(t, name+" to be gone", func() bool {
		c := bt.OpenChannelRaw(t, address)
		c.Send(1, &amqp.QueueDeclare{Queue: name, Passive: true})
		if _, m := c.Method(); m.ID() == amqp.IDChannelClose {
			if e := m.(*amqp.ChannelClose); e.ReplyCode != 404 || e.ReplyText != "NOT_FOUND - no queue '"+name+"' in vhost '/'" {
				t.Errorf("got %+v, want 404 for the reply name", e)
			}
			return true
		}
		return false
	})
}

// The expected answers come from RabbitMQ 3.10.8.
func TestBehaviour22DirectReplyToRefusals(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	client := bt.Requester(t, address)
	server := bt.OpenChannelRaw(t, address)
	server.Declare("rpc", func(m *amqp.QueueDeclare) { m.Exclusive = false })
	bt.Call[*amqp.BasicConsumeOk](server, &amqp.BasicConsume{Queue: "rpc", NoAck: true})
	client.Publish("", "rpc", "ask", bt.WantsReply)
	name := bt.ExpectRequest(server, "ask")
	missing := func(name string) string { return "NOT_FOUND - no queue '" + name + "' in vhost '/'" }
	for _, c := range []struct {
		do   amqp.Method // the method to send; nil means that the test publishes a request
		code uint16
		text string
	}{
		{nil, 406, "PRECONDITION_FAILED - fast reply consumer does not exist"},
		{&amqp.BasicConsume{Queue: bt.ReplyTo}, 406, "PRECONDITION_FAILED - reply consumer cannot acknowledge"},
		{&amqp.BasicGet{Queue: bt.ReplyTo, NoAck: true}, 404, missing(bt.ReplyTo)},
		{&amqp.QueueBind{Queue: bt.ReplyTo, Exchange: "amq.direct"}, 404, missing(bt.ReplyTo)},
		{&amqp.QueuePurge{Queue: bt.ReplyTo}, 404, missing(bt.ReplyTo)},
		{&amqp.BasicConsume{Queue: name, NoAck: true}, 404, missing(name)},
		{&amqp.BasicGet{Queue: name, NoAck: true}, 404, missing(name)},
		{&amqp.QueueBind{Queue: name, Exchange: "amq.direct"}, 404, missing(name)},
		{&amqp.QueuePurge{Queue: name}, 404, missing(name)},
		{&amqp.QueueDeclare{Queue: (bt.ReplyTo + ".") + "nobody"}, 404, missing((bt.ReplyTo + ".") + "nobody")},
		{&amqp.QueueDeclare{Queue: bt.ReplyTo + "x"}, 403, "ACCESS_REFUSED - queue name '" + bt.ReplyTo + "x' contains reserved prefix 'amq.*'"},
		{&amqp.QueueDeclare{Queue: bt.ReplyTo + "x", Passive: true}, 404, missing(bt.ReplyTo + "x")},
	} {
		other := bt.OpenChannelRaw(t, address)
		if c.do == nil {
			other.Publish("", "rpc", "ask", bt.WantsReply)
		} else {
			other.Send(1, c.do)
		}
		other.ExpectChannelError(c.code, c.text)
	}
	other := bt.OpenChannelRaw(t, address)
	for range 2 {
		if ok := bt.Call[*amqp.QueueDeclareOk](other, &amqp.QueueDeclare{Queue: bt.ReplyTo}); ok.ConsumerCount != 1 || ok.Queue != bt.ReplyTo {
			t.Errorf("declare-ok is %+v, want the pseudo-queue with 1 consumer", ok)
		}
	}
	bt.Call[*amqp.QueueDeleteOk](other, &amqp.QueueDelete{Queue: bt.ReplyTo})
	bt.Call[*amqp.QueueDeleteOk](other, &amqp.QueueDelete{Queue: name})
	other.Publish("", name, "answer")
	bt.ExpectReply(client, "answer", name) // The reply queue was not deleted.
	client.Send(1, &amqp.BasicConsume{Queue: bt.ReplyTo, ConsumerTag: "two", NoAck: true})
	client.ExpectChannelError(406, "PRECONDITION_FAILED - reply consumer already set")
	client = bt.Requester(t, address)
	client.Send(1, &amqp.BasicConsume{Queue: bt.ReplyTo, ConsumerTag: "answers", NoAck: true})
	client.ExpectConnectionError(530, "NOT_ALLOWED - attempt to reuse consumer tag 'answers'")
}

func TestDirectReplyToNeedsNoPermissionOfItsOwn(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t)
	bt.AddUser(t, b, "", "^amq.default$", "")
	server := bt.OpenChannelRaw(t, address)
	server.Declare("rpc", func(m *amqp.QueueDeclare) { m.Exclusive = false })
	bt.Call[*amqp.BasicConsumeOk](server, &amqp.BasicConsume{Queue: "rpc", NoAck: true})
	client := bt.AsUser(t, address, "u", "/")
	bt.Call[*amqp.BasicConsumeOk](client, &amqp.BasicConsume{Queue: bt.ReplyTo, ConsumerTag: "answers", NoAck: true})
	client.Publish("", "rpc", "ask", bt.WantsReply)
	name := bt.ExpectRequest(server, "ask")
	server.Publish("", name, "answer")
	bt.ExpectReply(client, "answer", name)
	for _, path := range []string{"queues", "bindings", "overview"} {
		if got := bt.Request(t, b, bt.Guest, "GET", path, "", 200); strings.Contains(got, bt.ReplyTo) || (path == "overview" && !strings.Contains(got, `"queues":1}`)) {
			t.Errorf("%s shows the reply queue: %s", path, got)
		}
	}
}
