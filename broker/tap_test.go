package broker_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// stepLog is a sink for the steps of all messages.
type stepLog struct {
	t     *testing.T
	mu    sync.Mutex
	steps []traces.Step
}

func (l *stepLog) watch(b *broker.Broker) *stepLog {
	b.Tap().Replace([]traces.Watch{{Filter: traces.Filter{Vhost: "/"}, Sink: l}})
	return l
}

func (l *stepLog) LostLead()       {}
func (l *stepLog) Missed(n uint64) { l.t.Errorf("%d steps were missed, want none", n) }

func (l *stepLog) Take(s traces.Step) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.steps = append(l.steps, s)
}

// expect takes the next steps, which must share a fingerprint. It returns them in the order of their times.
func (l *stepLog) expect(want ...string) []traces.Step {
	l.t.Helper()
	var steps []traces.Step
	wait.Until(l.t, "the steps", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.steps) < len(want) {
			return fmt.Errorf("got %+v, want %q", l.steps, want)
		}
		steps, l.steps = l.steps, nil
		return nil
	})
	slices.SortStableFunc(steps, func(a, b traces.Step) int { return a.Time.Compare(b.Time) })
	var got []string
	for _, s := range steps {
		words := slices.Concat([]string{string(s.Kind), s.Queue, string(s.Reason)}, s.Exchanges, s.Queues)
		got = append(got, strings.Join(strings.Fields(strings.Join(words, " ")), " "))
		if s.Fingerprint != steps[0].Fingerprint {
			l.t.Errorf("%+v lacks the fingerprint of %+v", s, steps[0])
		}
	}
	if !slices.Equal(got, want) {
		l.t.Fatalf("the steps are %q, want %q", got, want)
	}
	return steps
}

var tracedOrder = amqp091.Publishing{Body: []byte("order"), Headers: amqp091.Table{"key": "k", "n": int16(1), "z": amqp091.Table{"a": 1, "b": 2}}}

func startTapped(t *testing.T, change ...func(*broker.Config)) (*broker.Broker, bt.Client, *stepLog) {
	t.Parallel()
	b, _ := bt.StartBroker(t, change...)
	bt.AwaitFormed(t, b)
	return b, bt.NewClient(t, b), (&stepLog{t: t}).watch(b)
}

func awaitGet(c bt.Client, queue string, noAck bool) (d amqp091.Delivery) {
	wait.For(c.T, "a message", func() (ok bool) {
		d, ok, _ = c.Get(queue, noAck)
		return ok
	})
	return d
}

func TestTheTapFollowsWhatClientsDo(t *testing.T) {
	b, c, log := startTapped(t)
	c.Declare("q", nil)
	bt.Must(t, c.ExchangeBind("amq.fanout", "k", "amq.direct", false, nil))
	c.Bind("q", "", "amq.fanout")
	large := amqp091.Publishing{Body: make([]byte, 200_000)}
	c.Send("amq.direct", "other", large)
	log.expect("unroutable dropped")

	c.Send("amq.direct", "k", large)
	bt.Must(t, awaitGet(c, "q", false).Nack(false, true))
	leaving := bt.NewClient(t, b)
	awaitGet(leaving, "q", false)
	bt.Must(t, leaving.Close())
	awaitGet(c, "q", true)
	log.expect("published amq.fanout q", "delivered q", "requeued q by_consumer", "delivered q", "requeued q channel_closed", "delivered q", "acked q no_ack")

	c.Declare("slow", amqp091.Table{"x-consumer-timeout": 20})
	c.Send("", "slow", tracedOrder)
	c.Subscribe("slow")
	log.expect("published slow", "delivered slow", "requeued slow consumer_timeout")

	bt.Must(t, c.Tx())
	c.Send("", "q", tracedOrder)
	bt.Must(t, c.TxRollback())
	c.Send("", "q", tracedOrder)
	bt.Must(t, c.TxCommit())
	d := awaitGet(c, "q", false)
	bt.Must(t, d.Ack(false))
	bt.Must(t, c.TxRollback())
	log.expect("published q", "refused rolled_back", "published q", "delivered q")
	bt.Must(t, d.Ack(false))
	bt.Must(t, c.TxCommit())
	log.expect("acked q")

	c.Send("missing", "", tracedOrder)
	log.expect("refused failed")
	bt.NewClient(t, b).Send("", "q", amqp091.Publishing{UserId: "another"})
	log.expect("refused failed")
}

func TestTheTapSaysWhyAQueueGivesUpAMessage(t *testing.T) {
	b, c, log := startTapped(t)
	send := func(queue string, arguments amqp091.Table) {
		c.Declare(queue, arguments)
		c.PublishAll("", queue, tracedOrder)
	}
	send("ttl", amqp091.Table{"x-message-ttl": 1})
	log.expect("published ttl", "discarded ttl expired")
	send("short", amqp091.Table{"x-max-length": 0})
	log.expect("published short", "discarded short over_length_limit")
	send("full", amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
	log.expect("published full", "refused full queue_full", "refused failed")
	send("limit", amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 0})
	bt.Must(t, awaitGet(c, "limit", false).Reject(true))
	log.expect("published limit", "delivered limit", "requeued limit by_consumer", "discarded limit over_delivery_limit")
	send("q", nil)
	bt.Must(t, awaitGet(c, "q", false).Reject(false))
	log.expect("published q", "delivered q", "rejected q", "discarded q rejected")

	for target, detail := range map[string]string{"none": "routes to no queue", "full": "is full"} {
		from := "to-" + target
		send(from, amqp091.Table{
			"x-queue-type": "quorum", "x-message-ttl": 1,
			"x-dead-letter-exchange": "", "x-dead-letter-routing-key": target, "x-dead-letter-strategy": "at-most-once",
		})
		want := []string{"published " + from, "discarded " + from + " expired"}
		if target == "full" {
			want = append(want, "refused full queue_full")
		}
		if got := log.expect(want...)[1].Detail; !strings.Contains(got, detail) {
			t.Errorf("the detail is %q, want %q in it", got, detail)
		}
	}

	c.Declare("once", amqp091.Table{"x-message-deduplication": true})
	keyed := amqp091.Publishing{Headers: amqp091.Table{"x-deduplication-header": "k"}}
	c.PublishAll("", "once", keyed, keyed)
	log.expect("published once", "published once", "discarded once duplicate")
	bt.NewProducer(t, b.AMQPAddr().String(), "p").PublishSequences("q", 1, 1)
	log.expect("published q", "published q", "discarded q duplicate")
	c.Declare("next", nil)
	bt.MoveAll(t, b, "q", "next")
	log.expect("discarded q moved next")
	bt.ValueOf[int](t)(c.QueuePurge("next", false))
	log.expect("discarded next purged")
	c.PublishAll("", "q", amqp091.Publishing{Headers: amqp091.Table{"x-delay": 600_000}})
	bt.ValueOf[int](t)(c.QueueDelete("q", false, false, false))
	log.expect("published q", "discarded q queue_deleted")

	send("held", nil)
	held := awaitGet(c, "held", false)
	bt.Request(t, b, bt.Guest, "DELETE", "queues/%2f/held", "", 204)
	bt.Must(t, held.Reject(true))
	log.expect("published held", "delivered held", "discarded held queue_deleted")

	owner := bt.OpenChannelRaw(t, b.AMQPAddr().String())
	owner.Declare("exclusive")
	c.PublishAll("", "exclusive", tracedOrder)
	owner.Socket.Close()
	log.expect("published exclusive", "discarded exclusive queue_deleted")
}

func TestTheTapFollowsMessagesBetweenProtocols(t *testing.T) {
	b, c, log := startTapped(t, func(c *broker.Config) { c.Stream, c.MQTT = "127.0.0.1:0", "127.0.0.1:0" })
	c.Declare("s", amqp091.Table{"x-queue-type": "stream"})
	c.Bind("s", "t", "amq.topic")
	s := streamtest.Open(t, b.Addr("stream").String(), "guest", "guest")
	s.Call(streamproto.OK, streamproto.DeclarePublisher, uint8(1), "", "s")
	s.Publish(1, 1, "a")
	s.Subscribe(1, "s", streamtest.At(0), "")
	log.expect("published s", "delivered s")
	c.Send("", "s", tracedOrder)
	log.expect("published s", "delivered s")
	mqtttest.Dial(t, b.Addr("mqtt").String(), 5).Connect("client=c").Publish("qos=1 topic=t payload=p")
	steps := log.expect("published s", "delivered s")
	if !strings.HasPrefix(steps[0].Protocol, "MQTT") || steps[1].Protocol != "stream" || steps[1].Number != 2 {
		t.Errorf("the steps are %+v, want a publish by MQTT, and offset 2 by the stream protocol", steps)
	}
	mqtttest.Dial(t, b.Addr("mqtt").String(), 4).Connect("client=d").Publish("qos=1 retain=1 topic=unbound payload=p")
	log.expect("unroutable retained")
}

func TestEachStepIsReportedByOneBroker(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3)
	leader := c.PreferredLeader(bt.FirstGroup)
	others := c.Others(leader)
	log := &stepLog{t: t}
	for _, b := range c.Brokers {
		log.watch(b)
	}
	publisher, consumer := bt.NewClient(t, c.Brokers[others[0]]), bt.NewClient(t, c.Brokers[others[1]])
	for _, client := range []bt.Client{publisher, consumer} {
		client.Declare("dead", amqp091.Table{"x-message-ttl": 1})
		client.Declare("q", bt.DeadLettering(nil))
	}
	publisher.PublishConfirmed("q", tracedOrder)
	d := bt.Next(t, consumer.Subscribe("q"))
	bt.Must(t, d.Reject(false))
	steps := log.expect("published q", "delivered q", "rejected q", "dead_lettered q rejected dead", "discarded dead expired")
	if s := steps[2]; s.Broker != others[1] || s.User != "guest" || s.Consumer != d.ConsumerTag || s.Connection == "" {
		t.Errorf("the rejection is %+v, want it to name the consumer at %s", s, others[1])
	}

	publisher.PublishConfirmed("q", tracedOrder)
	log.expect("published q", "delivered q")
}

func TestTheFirehoseSurvivesARestartAndTheTapReadsFromDisk(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	b := bt.StartIn(t, data)
	bt.AwaitFormed(t, b)
	c := bt.NewClient(t, b)
	c.Declare("q", nil)
	c.PublishConfirmed("q", tracedOrder)
	bt.Request(t, b, bt.Guest, "PUT", "vhosts/%2f", `{"tracing":true}`, 204)
	bt.StopBroker(t, b)

	b = bt.StartIn(t, data)
	c = bt.NewClient(t, b)
	log := (&stepLog{t: t}).watch(b)
	bt.ValueOf[int](t)(c.QueuePurge("q", false))
	log.expect("discarded q purged")

	// A copy that is dead-lettered and delivered must cause neither a step nor another copy.
	c.Declare("dead", nil)
	c.Declare("copies", bt.DeadLettering(amqp091.Table{"x-message-ttl": 0}))
	c.Bind("copies", "#", traces.FirehoseExchange)
	copies := c.Subscribe("dead")
	for _, m := range bt.Texts("first second") {
		c.Send("", "q", m)
		bt.ExpectNext(t, copies, string(m.Body))
		log.expect("published q")
	}
}

func TestTheFirehoseCopiesNoShovelledCopyAndFitsItsFrames(t *testing.T) {
	b, c, log := startTapped(t, func(c *broker.Config) { c.FrameMax = 8192 })
	c.Declare("copies", nil)
	c.Declare("between", nil)
	c.Declare("archive", nil)
	c.Bind("copies", "#", traces.FirehoseExchange)
	bt.Request(t, b, bt.Guest, "PUT", "vhosts/%2f", `{"tracing":true}`, 204)
	bt.Request(t, b, bt.Guest, "PUT", "parameters/shovel/%2f/s",
		`{"value":{"src-uri":"amqp://","src-queue":"copies","dest-uri":"amqp://","dest-queue":"between"}}`, 201)
	bt.Request(t, b, bt.Guest, "PUT", "parameters/shovel/%2f/s10", `{"value":{"src-uri":"amqp://","src-queue":"between",
		"dest-protocol":"amqp10","dest-uri":"amqp://guest:guest@`+b.AMQPAddr().String()+`","dest-address":"/queues/archive"}}`, 201)
	archive := c.Subscribe("archive")
	c.Send("", "none", amqp091.Publishing{Headers: amqp091.Table{"large": strings.Repeat("x", 8100)}})
	log.expect("unroutable dropped")
	for _, m := range bt.Texts("first second") {
		c.Send("", "none", m)
		bt.ExpectNext(t, archive, string(m.Body))
		log.expect("unroutable dropped")
	}
}
