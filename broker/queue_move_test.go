package broker

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

func init() { keepMoved = 50 * time.Millisecond }

// moveQueue moves a queue through a broker, and waits until the former group has dropped the queue.
func (c *testCluster) moveQueue(by, name string, to entry.GroupID) {
	c.t.Helper()
	b := c.brokers[by]
	q := b.metadata.Queue("/", name)
	moved, err := b.metadata.MoveQueues(c.t.Context(), []entry.QueueID{q.ID}, to)
	if err != nil || len(moved) != 1 {
		c.t.Fatalf("queue %s does not move from %d to %d: %v", name, q.Group, to, err)
	}
	c.eventually(fmt.Sprint("queue in group ", to), func() bool { return b.metadata.Queue("/", name).Home() == topology.Home{Group: to} })
}

// moveLoad runs clients on all brokers that publish to a queue and consume from it.
type moveLoad struct {
	t         *testing.T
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

// ways are how publishers reach the queue: by its name, by headers, and by a further key.
var ways = map[string]struct {
	exchange, key string
	headers       amqp091.Table
}{
	"b1": {"", "moved", nil},
	"b2": {"amq.headers", "", amqp091.Table{"to": "moved"}},
	"b3": {"", "nowhere", amqp091.Table{"CC": []any{"moved"}}},
}

func (l *moveLoad) publish(ch *amqp091.Channel, name string) {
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
		began := time.Now()
		confirm, err := ch.PublishWithDeferredConfirm(way.exchange, way.key, false, false, amqp091.Publishing{Headers: way.headers, Body: fmt.Appendf(nil, "%s/%d", name, n)})
		if err != nil {
			l.problem("%s: %v", name, err)
			return
		}
		if n%20 == 0 {
			if ok, err := confirm.WaitContext(l.t.Context()); !ok || err != nil {
				l.problem("%s/%d: confirmed %v, error %v; want a confirm", name, n, ok, err)
			}
		}
		if took := time.Since(began); took > patience/2 {
			l.problem("the confirm of %s/%d took too long: %v", name, n, took)
		}
		l.mu.Lock()
		l.published[name] = n
		l.mu.Unlock()
	}
}

func (l *moveLoad) consume(ch *amqp091.Channel) {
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
			l.problem("%s arrived after %d, redelivered %v; want publish order and no redelivery", d.Body, last[publisher], d.Redelivered)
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

func connectTo(t *testing.T, address string) *amqp091.Channel {
	t.Helper()
	conn, err := amqp091.Dial("amqp://guest:guest@" + address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	return ch
}

func TestAQueueMovesUnderItsClients(t *testing.T) {
	c := startCluster(t, 3, func(c *Config) { c.Groups = 3 })
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	ch := connectTo(t, c.address("b1"))
	if _, err := ch.QueueDeclare("moved", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	if err := ch.QueueBind("moved", "", "amq.headers", false, ways["b2"].headers); err != nil {
		t.Fatal(err)
	}
	l := &moveLoad{t: t, published: make(map[string]int), got: make(map[string]int), done: make(chan struct{})}
	for _, name := range c.names {
		publisher, consumer := connectTo(t, c.address(name)), connectTo(t, c.address(name))
		l.working.Go(func() { l.publish(publisher, name) })
		go l.consume(consumer)
	}
	const moves = 7
	for n := range moves {
		from := c.brokers["b1"].metadata.Queue("/", "moved").Group
		c.moveQueue(c.names[n%3], "moved", from%3+1)
	}
	close(l.done)
	l.working.Wait()
	c.eventually("all messages consumed", func() bool { return l.left() == 0 })
	l.mu.Lock()
	defer l.mu.Unlock()
	for body, n := range l.got {
		if n > 1 {
			l.problems = append(l.problems, fmt.Sprintf("%s came %d times", body, n))
		}
	}
	for _, p := range l.problems {
		t.Error(p)
	}
	t.Logf("%d messages, %v", len(l.got), l.published)
}
