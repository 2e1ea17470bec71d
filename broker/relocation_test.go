package broker_test

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/api/httpserver"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// The BCC keys survive a transaction, a move of the message to another queue, a relocation of the
// queue to another group, a restart, and a backup.
func TestBCCKeysAreKeptForDeadLettering(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 2 })
	ch := bt.NewClient(t, c.Brokers["b1"])
	ch.Declare("first", nil)
	ch.Declare("work", amqp091.Table{"x-dead-letter-exchange": "amq.direct"})
	ch.Declare("dead", nil)
	ch.Bind("dead", "secret", "amq.direct")
	bt.Must(t, ch.Tx())
	ch.Send("", "nowhere", amqp091.Publishing{Headers: amqp091.Table{"BCC": []any{"first", "secret"}}, Body: []byte("m")})
	bt.Must(t, ch.TxCommit())
	bt.MoveAll(t, c.Brokers["b1"], "first", "work")
	c.moveQueue("b1", "work", 3-c.Brokers["b1"].Metadata().Queue("/", "work").Group)
	if shown := bt.Request(t, c.Brokers["b1"], bt.Guest, "GET", "queues/%2f/work/messages", "", 200); strings.Contains(shown, "secret") {
		t.Errorf("the HTTP API shows %s, want no BCC key", shown)
	}
	saved := bt.BackupOf(t, c.Brokers["b1"], "")
	c.Stop(c.Names...)
	c.Start(c.Names...)

	dies := func() {
		t.Helper()
		ch := bt.NewClient(t, c.Brokers["b2"])
		for _, queue := range []string{"work", "dead"} {
			d := bt.Next(t, ch.Subscribe(queue))
			if string(d.Body) != "m" || d.Headers["BCC"] != nil {
				t.Errorf("queue %s delivers %q with the headers %v, want m without BCC", queue, d.Body, d.Headers)
			}
			bt.Must(t, d.Reject(false))
		}
		for _, queue := range []string{"work", "dead"} {
			bt.ValueOf[int](t)(ch.QueueDelete(queue, false, false, false))
		}
	}
	dies()
	bt.RestoreTo(t, c.Brokers["b2"], "", saved, 200)
	dies()
}

func TestDeadLettersKeepTheOrderOfRejectionsInTwoGroups(t *testing.T) {
	t.Parallel()
	const half = 5
	cluster := startFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 2 })
	b := cluster.Brokers["b1"]
	c := bt.NewClient(t, b)
	c.Declare("dead", nil)
	c.Declare("q", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	deliveries := c.Subscribe("q")
	receive := func(first int) (got []amqp091.Delivery) {
		for i := range half {
			c.Send("", "q", amqp091.Publishing{Body: []byte(strconv.Itoa(first + 2*i))})
			got = append(got, bt.Next(t, deliveries))
		}
		return got
	}
	even := receive(0)
	q := b.Metadata().Queue("/", "q")
	cluster.Eventually("the queue to move", func() bool {
		_, _ = b.Metadata().Relocator.RelocateQueues(t.Context(), []entry.QueueID{q.ID}, 3-q.Group) // A busy broker refuses; Eventually retries.
		return b.Metadata().Queue("/", "q").Group != q.Group
	})
	for i, odd := range receive(1) {
		bt.Must(t, even[i].Reject(false))
		bt.Must(t, odd.Reject(false))
	}
	dead := c.Subscribe("dead")
	for want := range 2 * half {
		if got := string(bt.Next(t, dead).Body); got != strconv.Itoa(want) {
			t.Fatalf(bt.BrokenPromise+"got dead letter %s, want %d", got, want)
		}
	}
}

// moveLoad runs clients on all brokers that publish to a queue and consume from it.
type moveLoad struct {
	test      *testing.T
	mu        sync.Mutex
	published map[string]int // confirmed publishes, by publisher
	got       map[string]int // how often each message was delivered
	problems  []string
	done      chan struct{}
	working   sync.WaitGroup
}

func (l *moveLoad) problem(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.problems) < 10 {
		l.problems = append(l.problems, fmt.Sprintf(format, args...))
	}
}

// The map "ways" says how each publisher routes its messages to the queue: by the queue's name, by
// headers, or by an additional routing key.
var ways = map[string]struct {
	exchange, key string
	headers       amqp091.Table
}{
	"b1": {"", "moved", nil},
	"b2": {"amq.headers", "", amqp091.Table{"to": "moved"}},
	"b3": {"", "nowhere", amqp091.Table{"CC": []any{"moved"}}},
}

func (l *moveLoad) runPublisher(ch *amqp091.Channel, name string) {
	if err := ch.Confirm(false); err != nil {
		l.problem("%v", err)
		return
	}
	way := ways[name]
	for n := 1; ; n++ {
		select {
		case <-l.done:
			return
		default:
		}
		confirm, err := ch.PublishWithDeferredConfirm(way.exchange, way.key, false, false, amqp091.Publishing{Headers: way.headers, Body: fmt.Appendf(nil, "%s/%d", name, n)})
		if err != nil {
			l.problem("%s: %v", name, err)
			return
		}
		if n%20 == 0 {
			ctx, cancel := context.WithTimeout(l.test.Context(), wait.Patience)
			ok, err := confirm.WaitContext(ctx)
			cancel()
			if !ok || err != nil {
				l.problem("message %s/%d has acked=%v (error %v), want an ack", name, n, ok, err)
			}
		}
		l.mu.Lock()
		l.published[name] = n
		l.mu.Unlock()
	}
}

func (l *moveLoad) runConsumer(ch *amqp091.Channel) {
	if err := ch.Qos(30, 0, false); err != nil {
		l.problem("%v", err)
		return
	}
	deliveries, err := ch.Consume("moved", "", false, false, false, false, nil)
	if err != nil {
		l.problem("%v", err)
		return
	}
	last := make(map[string]int)
	for d := range deliveries {
		publisher, number, _ := strings.Cut(string(d.Body), "/")
		n, _ := strconv.Atoi(number)
		if n <= last[publisher] || d.Redelivered {
			l.problem(bt.BrokenPromise+"message %s arrived after its publisher's message %d (redelivered: %v); want publish order and no redelivery", d.Body, last[publisher], d.Redelivered)
		}
		last[publisher] = n
		l.mu.Lock()
		l.got[string(d.Body)]++
		l.mu.Unlock()
		if err := d.Ack(false); err != nil {
			return
		}
	}
}

func (l *moveLoad) left() (left int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, n := range l.published {
		for i := 1; i <= n; i++ {
			if l.got[fmt.Sprint(name, "/", i)] == 0 {
				left++
			}
		}
	}
	return left
}

func TestQueueRelocatesUnderLoad(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 3 })
	ch := bt.OpenChannel(t, bt.Dial(t, c.Address("b1")))
	bt.DeclareQueue(t, ch, "moved", nil)
	bt.Must(t, ch.QueueBind("moved", "", "amq.headers", false, ways["b2"].headers))
	l := &moveLoad{test: t, published: make(map[string]int), got: make(map[string]int), done: make(chan struct{})}
	for _, name := range c.Names {
		publisher, consumer := bt.OpenChannel(t, bt.Dial(t, c.Address(name))), bt.OpenChannel(t, bt.Dial(t, c.Address(name)))
		l.working.Go(func() { l.runPublisher(publisher, name) })
		go l.runConsumer(consumer)
	}
	const moves = 7
	for n := range moves {
		from := c.Brokers["b1"].Metadata().Queue("/", "moved").Group
		c.moveQueue(c.Names[n%3], "moved", from%3+1)
	}
	close(l.done)
	l.working.Wait()
	c.Eventually("all messages to be delivered ("+bt.BrokenPromise+"a message is lost)", func() bool { return l.left() == 0 })
	l.mu.Lock()
	defer l.mu.Unlock()
	for body, n := range l.got {
		if n > 1 {
			l.problems = append(l.problems, fmt.Sprintf(bt.BrokenPromise+"%s was delivered %d times, want once", body, n))
		}
	}
	for _, p := range l.problems {
		t.Error(p)
	}
	t.Logf("%d messages were delivered; publishes by publisher: %v", len(l.got), l.published)
}

func TestQueueTotalsSurviveLeaderChangeAndRelocation(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 2 })
	_, err := bt.OpenChannel(t, bt.Dial(t, c.Address("b1"))).QueueDeclare("q", true, false, false, false, nil)
	bt.Must(t, err)
	shows := func(name string, want uint64) {
		t.Helper()
		c.Eventually(fmt.Sprintf("totals of %d for publishes, deliveries and acks on broker %s", want, name), func() bool {
			q, _, err := c.Brokers[name].Source().Queue("/", "q")
			return err == nil && !q.Stale && q.Ready+q.Unacked == 0 && q.Publish == want && q.Deliver == want && q.Ack == want
		})
	}
	passMessage := func(total uint64) {
		t.Helper()
		ch := bt.OpenChannel(t, bt.Dial(t, c.Address(c.Running()[0])))
		deliveries, err := ch.Consume("q", "", false, false, false, false, nil)
		bt.Must(t, err)
		bt.Must(t, ch.Publish("", "q", false, false, amqp091.Publishing{}))
		bt.Must(t, bt.Next(t, deliveries).Ack(false))
		bt.Must(t, ch.Close())
		for _, name := range c.Running() {
			shows(name, total)
			for _, q := range httpserver.Source(c.Brokers[name].Source()).LedQueues() {
				if !q.Stale && max(q.Publish, q.Deliver, q.Ack) > 1 {
					t.Errorf("the metrics of broker %s have the counters %+v, want no counts from former leaders", name, q.Counters)
				}
			}
		}
	}
	from := c.Brokers["b1"].Metadata().Queue("/", "q").Group
	to := from%2 + 1
	passMessage(1)
	c.moveQueue("b1", "q", to)
	passMessage(2)
	leader := c.Leader(to)
	c.Stop(leader)
	c.Leader(to, leader)
	passMessage(3)
}
