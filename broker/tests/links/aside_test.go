package links

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestAForeignUserIDBecomesAHeader(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	r.Declare("out", nil)
	deliveries := r.Subscribe("out")
	for _, c := range []struct{ mode, tag, want string }{
		{"on-confirm", "management", `"" guest`}, {"on-publish", "management", `"" guest`}, {"on-confirm", "impersonator", `"guest" <nil>`},
	} {
		bt.AddUser(t, r.broker, ".*", ".*", ".*", c.tag)
		r.PublishRange("in", 0, 50)
		r.PublishConfirmed("in", amqp091.Publishing{Body: []byte("signed"), UserId: "guest"})
		r.PublishRange("in", 50, 100)
		r.put(`"src-queue":"in","dest-uri":"amqp://u:u@%s","dest-queue":"out","ack-mode":%q,"src-delete-after":101,"reconnect-delay":0`, r.broker.AMQPAddr(), c.mode)
		bt.ExpectRange(t, deliveries, 0, 50)
		d := expectWords(t, deliveries, "signed")
		if got := fmt.Sprintf("%q %v", d.UserId, d.Headers["x-original-user-id"]); got != c.want {
			t.Errorf("%s as %s: the user id and the header are %s, want %s", c.mode, c.tag, got, c.want)
		}
		bt.ExpectRange(t, deliveries, 50, 100)
		r.awaitDeleted()
	}
}

func TestAMessageThatCannotPassStaysAndStopsNoOther(t *testing.T) {
	t.Parallel()
	from := newShovelRig(t)
	to := newShovelRig(t, func(c *broker.Config) { c.MaxMessageSize, c.FrameMax = 1000, 8192 })
	to.Declare("out", nil)
	deliveries, many := to.Subscribe("out"), amqp091.Table{}
	for i := range 9000 {
		many[fmt.Sprint("x-", i)] = nil
	}
	for _, c := range []struct {
		message amqp091.Publishing
		why     string
	}{
		{amqp091.Publishing{Body: make([]byte, 1001)}, "larger than configured max size"},
		{amqp091.Publishing{Headers: amqp091.Table{"h": strings.Repeat("x", 9000)}}, "the destination's frame_max"},
		{amqp091.Publishing{Headers: amqp091.Table{"h": strings.Repeat("x", 1<<17-30)}}, "than the link can read"},
		{amqp091.Publishing{Headers: many}, "than the link can read"},
	} {
		from.PublishRange("in", 0, 50)
		from.PublishConfirmed("in", c.message)
		from.PublishRange("in", 50, 100)
		from.put(`"src-queue":"in","dest-uri":%q,"dest-queue":"out","src-prefetch-count":20,"reconnect-delay":0`, to.uri())
		bt.ExpectRange(t, deliveries, 0, 100)
		from.await(apitypes.LinkRunning, c.why)
		wait.For(t, "the acks of the other messages", func() bool { return bt.Queue(t, from.broker, "in").Messages <= 1 })
		bt.Request(t, from.broker, bt.Guest, http.MethodDelete, "parameters/shovel/%2F/s", "", 204)
		wait.For(t, bt.BrokenPromise+"the message to return to the source", func() bool { return from.Messages("in") == 1 })
		bt.ValueOf[int](t)(from.QueuePurge("in", false))
	}
}

func TestAKeyWithoutAQueueKeepsItsOrderAndStopsNoOther(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	for _, key := range []string{"early", "late"} {
		r.Declare(key, nil)
		r.Bind("in", key, "amq.topic")
	}
	r.Bind("early", "early", "amq.direct")
	send := func(first, last int) {
		for i := first; i < last; i++ {
			r.Send("amq.topic", "late", amqp091.Publishing{Body: fmt.Append(nil, i)})
			r.Send("amq.topic", "early", amqp091.Publishing{Body: fmt.Append(nil, i)})
		}
	}
	send(0, 30)
	r.put(`"src-queue":"in","dest-exchange":"amq.direct"`)
	early := r.Subscribe("early")
	bt.ExpectRange(t, early, 0, 30)
	r.await(apitypes.LinkRunning, "routes the key 'late' to no queue")
	r.Bind("late", "late", "amq.direct")
	send(30, 40)
	bt.ExpectRange(t, early, 30, 40)
	bt.ExpectRange(t, r.Subscribe("late"), 0, 40)
	bt.AwaitEmpty(t, r.broker, "in")
	if link := r.await(apitypes.LinkRunning, ""); link.Reason != "" {
		t.Errorf("the reason is still %q, want none", link.Reason)
	}
}

func TestAShovelDoesNotDeleteItselfWhileAMessageStays(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t, func(c *broker.Config) { c.FrameMax = 16384 })
	r.Declare("out", nil)
	r.PublishConfirmed("in", amqp091.Publishing{Body: []byte("wide"), Headers: amqp091.Table{"h": strings.Repeat("x", 9000)}})
	r.PublishRange("in", 0, 30)
	const keys = `"src-queue":"in","dest-uri":"%s?frame_max=%d","dest-queue":"out","src-prefetch-count":7,"src-delete-after":"queue-length"`
	r.put(keys, r.uri(), 4096)
	deliveries := r.Subscribe("out")
	bt.ExpectRange(t, deliveries, 0, 30)
	r.await(apitypes.LinkRunning, "frame_max")
	r.put(keys, r.uri(), 16384)
	expectWords(t, deliveries, "wide")
	r.awaitDeleted()
}
