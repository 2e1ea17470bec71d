package queues

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// delaying is a client with a delayed exchange of its own, whose name also begins those of its queues.
type delaying struct {
	bt.Client
	t    *testing.T
	name string
}

func declareDelaying(t *testing.T, c bt.Client, name, kind string) delaying {
	bt.Must(t, c.ExchangeDeclare(name, "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": kind}))
	return delaying{c, t, name}
}

func (d delaying) publish(body string, delay time.Duration) {
	d.t.Helper()
	m := amqp091.Publishing{Body: []byte(body), Expiration: "600000", Headers: amqp091.Table{"x-delay": delay.Milliseconds()}}
	if acked := d.PublishAll(d.name, "k", m); !acked[0] {
		d.t.Fatalf("%q is refused, want a confirm", body)
	}
}

// temporary binds a new exclusive queue.
func (d delaying) temporary() string {
	q := bt.ValueOf[amqp091.Queue](d.t)(d.QueueDeclare("", false, true, true, false, nil))
	d.Bind(q.Name, "k", d.name)
	return q.Name
}

func (d delaying) durable(suffix string, arguments amqp091.Table) string {
	d.Declare(d.name+suffix, arguments)
	d.Bind(d.name+suffix, "k", d.name)
	return d.name + suffix
}

func (d delaying) read(queue string, arguments amqp091.Table) <-chan amqp091.Delivery {
	bt.Must(d.t, d.Qos(100, 0, false))
	return bt.ValueOf[<-chan amqp091.Delivery](d.t)(d.Consume(queue, "", false, false, false, false, arguments))
}

func (d delaying) expect(from <-chan amqp091.Delivery, want ...string) (last amqp091.Delivery) {
	d.t.Helper()
	for _, body := range want {
		select {
		case last = <-from:
		case <-time.After(bt.Timeout):
		}
		if string(last.Body) != body {
			d.t.Fatalf("got %q, want %q", last.Body, body)
		}
	}
	return last
}

var streamType, fromFirst = amqp091.Table{"x-queue-type": "stream"}, amqp091.Table{"x-stream-offset": "first"}

func TestADelayedExchangeHoldsMessagesForStreamsAndNewSubscribers(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3)
	b := cluster.Brokers["b1"]
	begin := func(t *testing.T, name, kind string) delaying {
		return declareDelaying(t, bt.NewClient(t, b), name, kind)
	}
	release := func(t *testing.T, queue string, messages int) {
		t.Helper()
		bt.ExpectAnswer(t, b, bt.Guest, "POST", "queues/%2f/"+queue+"/delayed/release", `{"all":true}`, 200, fmt.Sprint(`"messages":`, messages))
	}

	t.Run("a stream", func(t *testing.T) {
		d := begin(t, "stream", "topic")
		stream := d.read(d.durable("-s", streamType), fromFirst)
		began := time.Now()
		d.publish("due", time.Second)
		m := d.expect(stream, "due")
		if waited := time.Since(began); waited < time.Second || m.Exchange != d.name || m.RoutingKey != "k" || m.Headers["x-death"] != nil {
			t.Errorf("got %+v after %v, want the message as it was published, after a second", m, waited)
		}
	})
	t.Run("a subscriber that returns", func(t *testing.T) {
		d := begin(t, "returns", "direct")
		first := d.temporary()
		d.publish("before it left", time.Hour)
		bt.ValueOf[int](t)(d.QueueDelete(first, false, false, false))
		d.publish("while it was away", time.Hour)
		back := delaying{bt.NewClient(t, cluster.Brokers["b2"]), t, d.name}
		messages := back.read(back.temporary(), nil)
		release(t, "amq.delayed."+d.name, 2)
		if m := back.expect(messages, "before it left", "while it was away"); m.Expiration != "600000" {
			t.Errorf("the expiration is %q, want the publisher's", m.Expiration)
		}
	})
	t.Run("a queue beside them keeps its own copy", func(t *testing.T) {
		d := begin(t, "mixed", "fanout")
		stream, queue := d.read(d.durable("-s", streamType), fromFirst), d.durable("-q", nil)
		d.publish("later", time.Hour)
		release(t, queue, 1)
		d.publish("now", 0)
		release(t, "amq.delayed."+d.name, 1)
		d.expect(stream, "now", "later")
		d.ExpectQueue(queue, "later now")
	})
	t.Run("a random choice delivers once", func(t *testing.T) {
		d := begin(t, "random", "x-random")
		queues := []string{d.temporary(), d.durable("-q", nil)}
		for range 20 {
			d.publish("m", time.Millisecond)
		}
		wait.For(t, "20 messages in both queues together", func() bool { return d.Messages(queues[0])+d.Messages(queues[1]) == 20 })
	})
	t.Run("mandatory returns, and a deletion ends the messages", func(t *testing.T) {
		d := begin(t, "ends", "direct")
		returns := d.NotifyReturn(make(chan amqp091.Return, 1))
		bt.Must(t, d.Publish(d.name, "k", true, false, amqp091.Publishing{Headers: amqp091.Table{"x-delay": 3_600_000}}))
		d.publish("held", time.Hour)
		if len(returns) != 1 {
			t.Error("the mandatory message is not returned, want it back")
		}
		bt.Must(t, d.ExchangeDelete(d.name, false, false))
		begin(t, d.name, "direct")
		bt.ExpectAnswer(t, b, bt.Guest, "GET", "queues/%2f/amq.delayed.ends/delayed", "", 404, "")
	})
}

func TestTheMessagesOfADelayedExchangeSurviveABackupAndALostBroker(t *testing.T) {
	t.Parallel()
	from, _ := bt.StartBroker(t)
	bt.AwaitFormed(t, from)
	d := declareDelaying(t, bt.NewClient(t, from), "later", "direct")
	stream, queue := d.durable("-s", streamType), d.durable("-q", nil)
	d.publish("restored", time.Hour)
	cluster := bt.StartFormedCluster(t, 3)
	bt.RestoreTo(t, cluster.Brokers["b1"], "", bt.BackupOf(t, from, ""), 200)
	d.Client = bt.NewClient(t, cluster.Brokers["b1"])
	d.publish("published", 3*time.Second)
	cluster.Stop("b1")
	b := cluster.Brokers["b2"]
	d.Client = bt.NewClient(t, b)
	messages := d.read(stream, fromFirst)
	d.expect(messages, "published")
	bt.ExpectAnswer(t, b, bt.Guest, "POST", "queues/%2f/amq.delayed.later/delayed/release", `{"all":true}`, 200, `"messages":1`)
	d.expect(messages, "restored")
	d.publish("end", 0)
	d.expect(messages, "end")
	d.ExpectQueue(queue, "published end") // Its own copy of "restored" still waits, and it gets no second one.
}

// plain binds a queue that is not durable.
func (d delaying) plain() string {
	q := bt.ValueOf[amqp091.Queue](d.t)(d.QueueDeclare(d.name+"-plain", false, false, false, false, nil))
	d.Bind(q.Name, "k", d.name)
	return q.Name
}

func TestAHeldMessageReachesEachQueueOnceThatIsBoundWhenItIsDue(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.AwaitFormed(t, b)
	begin := func(t *testing.T, name string) delaying {
		return declareDelaying(t, bt.NewClient(t, b), name, "direct")
	}
	release := func(d delaying, queue string, messages int) {
		d.t.Helper()
		bt.ExpectAnswer(d.t, b, bt.Guest, "POST", "queues/%2f/"+queue+"/delayed/release", `{"all":true}`, 200, fmt.Sprint(`"messages":`, messages))
	}

	t.Run("no queue at the publish", func(t *testing.T) {
		d := begin(t, "none")
		d.publish("m", time.Hour)
		durable, plain := d.durable("-q", nil), d.plain()
		release(d, "amq.delayed.none", 1)
		d.expect(d.read(durable, nil), "m")
		d.expect(d.read(plain, nil), "m")
	})
	t.Run("a non-durable queue is declared again", func(t *testing.T) {
		d := begin(t, "again")
		plain := d.plain()
		d.publish("m", time.Hour)
		bt.ValueOf[int](t)(d.QueueDelete(plain, false, false, false))
		d.plain()
		release(d, "amq.delayed.again", 1)
		d.expect(d.read(plain, nil), "m")
	})
	t.Run("a first subscriber comes beside a durable queue", func(t *testing.T) {
		d := begin(t, "first")
		audit := d.durable("-audit", nil)
		d.publish("m", time.Hour)
		subscriber, added := d.temporary(), d.durable("-added", nil)
		release(d, "amq.delayed.first", 1)
		d.expect(d.read(subscriber, nil), "m")
		d.expect(d.read(added, nil), "m")
		release(d, audit, 1)
		d.publish("end", 0)
		d.expect(d.read(audit, nil), "m", "end")
	})
	t.Run("if-unused keeps the exchange", func(t *testing.T) {
		d := begin(t, "used")
		d.publish("m", time.Hour)
		if err := bt.NewClient(t, b).ExchangeDelete(d.name, true, false); !strings.Contains(fmt.Sprint(err), "holds delayed messages (1)") {
			t.Errorf("got %v, want a refusal that counts the message", err)
		}
		if n := d.Messages("amq.delayed.used"); n != 1 {
			t.Errorf("the exchange holds %d messages, want 1", n)
		}
		release(d, "amq.delayed.used", 1)
		wait.For(t, "the exchange holds nothing", func() bool { return d.Messages("amq.delayed.used") == 0 })
		bt.Must(t, d.ExchangeDelete(d.name, true, false))
	})
}
