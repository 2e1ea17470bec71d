package stomp

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
)

func TestEachDestinationDelivers(t *testing.T) {
	b := start(t)
	b.amqp().Declare("old", nil)
	from, to := b.login(), b.login()
	for _, d := range []struct{ subscribe, send, shown string }{
		{"/queue/q", "/queue/q", "/queue/q"},
		{"bare", "/queue/bare", "/queue/bare"},
		{"/queue/a%2Fb", "/amq/queue/a%2Fb", "/queue/a%2Fb"},
		{"/amq/queue/old", "/reply-queue/old", "/queue/old"},
		{"/topic/a.*", "/exchange/amq.topic/a.b", "/topic/a.b"},
		{"/exchange/amq.topic/#", "/topic/é.%2F", "/topic/é.%2F"},
		{"/exchange/amq.direct/k", "/exchange/amq.direct/k", "/exchange/amq.direct/k"},
		{"/exchange/amq.fanout", "/exchange/amq.fanout", "/exchange/amq.fanout"},
	} {
		to.Do("SUBSCRIBE id:s destination:" + d.subscribe)
		from.Do("SEND destination:/exchange/amq.direct/other", "unroutable")
		from.Do("SEND destination:"+d.send, d.send)
		to.Expect("MESSAGE subscription:s redelivered:false destination:"+d.shown, d.send)
		to.Do("UNSUBSCRIBE id:s")
	}
	b.awaitQueues(4) // The queues of topics and exchanges end with their subscriptions.
}

func TestHeadersShapeAQueueOnlyWhenItIsMissing(t *testing.T) {
	b := start(t)
	c := b.login()
	c.Do("SEND destination:/queue/q persistent:false x-max-length:2 x-dead-letter-exchange:dead", "1")
	fill(c, "2 3")
	a := b.amqp()
	a.Declare("q", amqp091.Table{"x-max-length": 2, "x-dead-letter-exchange": "dead"})
	a.ExpectQueue("q", "2 3")
	bt.Request(t, b.Broker, bt.Guest, "DELETE", "queues/%2f/q", "", 204)
	fill(c, "4")
	a.ExpectQueue("q", "4")
}

const propertyHeaders = "content-type:a/b content-encoding:e persistent:true priority:3 correlation-id:c " +
	"expiration:60000 amqp-message-id:m timestamp:5 type:t user-id:guest app-id:a"

func allProperties(headers amqp091.Table) amqp091.Publishing {
	return amqp091.Publishing{
		Headers: headers, ContentType: "a/b", ContentEncoding: "e", DeliveryMode: 2, Priority: 3, CorrelationId: "c", ReplyTo: "r",
		Expiration: "60000", MessageId: "m", Timestamp: time.Unix(5, 0), Type: "t", UserId: "guest", AppId: "a", Body: []byte("x"),
	}
}

func TestHeadersBecomeProperties(t *testing.T) {
	b := start(t)
	b.login().Do(`SEND destination:/queue/q content-length:1 reply-to:r k\c:a\n\\ k\c:second type:t priority:3 priority:4 `+propertyHeaders, "x")
	d := bt.Next(t, b.amqp().Subscribe("q"))
	got := amqp091.Publishing{
		Headers: d.Headers, ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, DeliveryMode: d.DeliveryMode, Priority: d.Priority,
		CorrelationId: d.CorrelationId, ReplyTo: d.ReplyTo, Expiration: d.Expiration, MessageId: d.MessageId, Timestamp: d.Timestamp,
		Type: d.Type, UserId: d.UserId, AppId: d.AppId, Body: d.Body,
	}
	if want := allProperties(amqp091.Table{"k:": "a\n\\"}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestPropertiesBecomeHeaders(t *testing.T) {
	b := start(t)
	c, a := b.login(), b.amqp()
	c.Do("SUBSCRIBE id:s destination:/queue/q")
	a.Send("", "q", allProperties(amqp091.Table{
		"text": "a:\n", "int": int16(-2), "bool": true, "float": 1.5, "time": time.Unix(7, 0),
		"bytes": []byte("x"), "table": amqp091.Table{}, "list": []any{1}, "void": nil,
		"ack": "forged", "message-id": "forged", "subscription": "forged", "content-length": "9",
	}))
	f := c.Expect("MESSAGE", "x")
	want := strings.Fields(propertyHeaders + ` reply-to:/reply-queue/r text:a\c\n int:-2 bool:true float:1.5 time:7` +
		" subscription:s destination:/queue/q redelivered:false content-length:1 message-id:" + f.Get("message-id"))
	slices.Sort(want)
	slices.Sort(f.Headers)
	if !slices.Equal(f.Headers, want) {
		t.Errorf("got %q, want %q", f.Headers, want)
	}
}

func TestRepliesReachATempQueue(t *testing.T) {
	b := start(t)
	server, client := b.login(), b.login()
	server.Do("SUBSCRIBE id:s destination:/queue/q")
	for _, name := range []string{"a", "b", "a"} {
		client.Do("SEND destination:/queue/q reply-to:/temp-queue/"+name, "request")
		server.Do("SEND destination:"+server.Expect("MESSAGE", "request").Get("reply-to"), "reply")
		client.Expect("MESSAGE subscription:/temp-queue/"+name, "reply")
	}
	b.awaitQueues(3)
	client.Socket.Close()
	b.awaitQueues(1)

	requester := bt.Requester(t, b.AMQPAddr().String())
	requester.Publish("", "q", "direct", bt.WantsReply)
	server.Do("SEND destination:"+server.Expect("MESSAGE", "direct").Get("reply-to"), "reply")
	if _, body := requester.Delivery(); body != "reply" {
		t.Errorf("the AMQP client got %q, want its direct reply", body)
	}
}

func TestDurableSubscriptionsHaveTheQueuesOfRabbitMQ(t *testing.T) {
	b := start(t)
	for _, s := range []struct{ id, destination, queue string }{
		{"s", "/topic/d", "q7iKvz2SSq3lLOpi4pzx7g"},
		{"ü", "/topic/é.%2F", "LwcsevSEcNYPEWTJxzsEvw"},
		{"s", "/exchange/amq.fanout", "5qIFX4hlX83eDhRACQnKzw"},
	} {
		subscribe := "SUBSCRIBE durable:true auto-delete:false exclusive:false id:" + s.id + " destination:" + s.destination
		c := b.login()
		c.Do(subscribe)
		c.Do("DISCONNECT")
		c = b.login()
		c.Do("SEND destination:"+s.destination, "meanwhile")
		b.awaitMessages("stomp-subscription-"+s.queue, 1, 0)
		c.Do(subscribe)
		c.Expect("MESSAGE", "meanwhile")
		c.Do("UNSUBSCRIBE id:" + s.id)
	}
	b.awaitQueues(3)
	c := b.login()
	c.Do("SUBSCRIBE durable:true auto-delete:false id:s destination:/topic/d")
	c.Do("UNSUBSCRIBE durable:true auto-delete:false id:s")
	b.awaitQueues(2)
}

// A page that is reloaded subscribes while its former auto-delete queue is being deleted.
func TestAClientFindsItsNamedQueueRightAfterLeaving(t *testing.T) {
	b := start(t)
	next := b.login()
	for range 100 {
		c := next
		c.Do("SUBSCRIBE id:s destination:/topic/t x-queue-name:reload")
		next = b.login()
		c.Socket.Close()
	}
}

func TestBodiesOfAllSizesArrive(t *testing.T) {
	b := start(t)
	for i, c := range b.both() {
		destination := fmt.Sprint(" destination:/queue/", i)
		c.Do("SUBSCRIBE id:s" + destination)
		for _, size := range []int{0, 1, 64 << 10, 64<<10 + 1, 3 << 20} {
			text := strings.Repeat("0123456", size/7+1)[:size]
			c.Send("SEND"+destination, text)
			c.Expect("MESSAGE", text)
		}
		for _, size := range []int{0, 1, 64 << 10, 64<<10 + 1, 5 << 20} {
			bytes := strings.Repeat("\x00\n\n\xff456", size/7+1)[:size]
			c.Send(fmt.Sprint("SEND content-length:", size, destination), bytes)
			c.Expect("MESSAGE", bytes)
		}
	}
}

func TestABadBodyEndsTheConnectionAndIsNotStored(t *testing.T) {
	b := start(t, func(c *broker.Config) { c.MaxMessageSize = 1 << 20 })
	for _, bad := range []struct {
		header string
		size   int
		want   string
	}{
		{"content-length:1", 2, "counts bytes"},
		{"content-length:100000", 100_001, "counts bytes"},
		{"content-length:2000000", 10, "larger than configured max size"},
		{"k:v", 1<<20 + 1, "larger than configured max size"},
		{"k:v", 4 << 20, "only a SEND with content-length may be longer"},
	} {
		c := b.login()
		fill(c, "good")
		c.Send("SEND destination:/queue/q "+bad.header, strings.Repeat("x", bad.size))
		expectFatal(c, bad.want)
	}
	b.amqp().ExpectQueue("q", "good good good good good")
}

func TestTheBodyOfARefusedFrameIsDropped(t *testing.T) {
	b := start(t)
	c, long := b.login(), strings.Repeat("x", 256)
	for _, header := range []string{"receipt:" + long, "type:" + long, long + ":v", "priority:256", "transaction:none", "destination:/none/q"} {
		fill(c, "good")
		c.Send("SEND "+header+" destination:/queue/q content-length:102400", strings.Repeat(long, 400))
		c.Expect("ERROR")
	}
	fill(c, "last")
	b.amqp().ExpectQueue("q", "good good good good good good last")
}

func TestMessagesWithAndWithoutReceiptsKeepTheirOrder(t *testing.T) {
	b := start(t)
	c, frames := b.login(), ""
	for i, body := range bt.Numbers(300) {
		frames += stomptest.Text("SEND destination:/queue/q"+[]string{"", " receipt:" + body}[i%2], body)
	}
	bt.Must(t, c.Write(frames+stomptest.Text("DISCONNECT receipt:bye")))
	for i := 1; i < 300; i += 2 {
		c.Expect(fmt.Sprint("RECEIPT receipt-id:", i))
	}
	c.Expect("RECEIPT receipt-id:bye")
	c.ExpectEnd()
	b.amqp().ExpectQueue("q", strings.Join(bt.Numbers(300), " "))
}

func TestAFullQueueAnswersWithAnError(t *testing.T) {
	b := start(t)
	a, c := b.amqp(), b.login()
	a.Declare("q", amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	fill(c, "1")
	c.Send("SEND destination:/queue/q receipt:2", "2")
	c.Expect("ERROR receipt-id:2")
	c.ExpectSilence()
	c.Send("BEGIN transaction:t")
	c.Send("SEND destination:/queue/q transaction:t receipt:3", "3")
	c.Send("COMMIT transaction:t receipt:4")
	c.Expect("ERROR receipt-id:4")
	a.ExpectQueue("q", "1")
}

func TestAProducerSequenceDropsDuplicates(t *testing.T) {
	b := start(t)
	c := b.login()
	for _, n := range []string{"1", "1", "2"} {
		c.Do("SEND destination:/queue/q x-producer:p x-producer-sequence:"+n, n)
	}
	b.amqp().ExpectQueue("q", "1 2")
}
