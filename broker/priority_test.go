package broker

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// prioritized returns messages with the given priorities. Each body is "PRIORITY-POSITION".
func prioritized(priorities ...uint8) (messages []amqp091.Publishing) {
	for i, p := range priorities {
		messages = append(messages, amqp091.Publishing{Priority: p, Body: fmt.Appendf(nil, "%d-%d", p, i)})
	}
	return messages
}

// gotten takes up to n messages from a queue and returns their bodies. A star marks a redelivery.
func (c deadLetterClient) gotten(queue string, n int) string {
	c.t.Helper()
	var bodies []string
	for range n {
		d, ok, err := c.Get(queue, true)
		must(c.t, err)
		if !ok {
			break
		}
		bodies = append(bodies, marked(d))
	}
	return strings.Join(bodies, " ")
}

func marked(d amqp091.Delivery) string {
	if d.Redelivered {
		return string(d.Body) + "*"
	}
	return string(d.Body)
}

func TestBehaviourPriorities(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	highest := func(n any) amqp091.Table { return amqp091.Table{"x-max-priority": n} }
	for name, durable := range map[string]bool{"on disk": true, "in memory": false} {
		t.Run(name, func(t *testing.T) {
			c.t = t
			_, err := c.QueueDeclare(name, durable, false, false, false, highest(int32(5)))
			must(t, err)
			c.confirmed(name, prioritized(0, 3, 5, 0, 200, 3, 6)...)
			if got := c.gotten(name, 3); got != "5-2 200-4 6-6" {
				t.Fatalf("got %s, want 5-2 200-4 6-6", got)
			}

			// A requeued message goes back to its position.
			first, _, err := c.Get(name, false)
			must(t, err)
			second, _, err := c.Get(name, false)
			must(t, err)
			c.confirmed(name, prioritized(4, 3)...)
			must(t, second.Nack(false, true))
			must(t, first.Nack(false, true))
			if got := c.gotten(name, 4); got != "4-0 3-1* 3-5* 3-1" {
				t.Fatalf("got %s, want 4-0 3-1* 3-5* 3-1", got)
			}
			if n := c.messages(name); n != 2 {
				t.Errorf("%d messages are left, want 2", n)
			}

			// A purge removes only ready messages.
			held, _, err := c.Get(name, false)
			must(t, err)
			c.confirmed(name, prioritized(5, 1)...)
			if n, err := c.QueuePurge(name, false); n != 3 || err != nil {
				t.Errorf("purged %d, %v; want 3", n, err)
			}
			must(t, held.Nack(false, true))
			if got := c.gotten(name, 2); got != "0-0*" {
				t.Errorf("got %s, want 0-0*", got)
			}
		})
	}

	// Without x-max-priority, or with a maximum of 0, messages keep their publish order.
	c.t = t
	c.declare("plain", nil)
	c.declare("zero", highest(int64(0)))
	c.declare("most", highest(uint8(255)))
	for queue, want := range map[string]string{"plain": "1-0 9-1 0-2", "zero": "1-0 9-1 0-2", "most": "9-1 1-0 0-2"} {
		c.confirmed(queue, prioritized(1, 9, 0)...)
		if got := c.gotten(queue, 3); got != want {
			t.Errorf("%s: got %s, want %s", queue, got, want)
		}
	}

	// One publish to several queues: each has its own order.
	c.exchange("all", "fanout")
	for _, queue := range []string{"plain", "zero", "most"} {
		c.bind(queue, "", "all")
	}
	for _, m := range prioritized(1, 9) {
		c.publish("all", "", m)
	}
	for queue, want := range map[string]string{"plain": "1-0 9-1", "zero": "1-0 9-1", "most": "9-1 1-0"} {
		if got := c.gotten(queue, 2); got != want {
			t.Errorf("%s: got %s, want %s", queue, got, want)
		}
	}
}

// With a small prefetch, messages of high priority overtake waiting ones.
func TestBehaviourPrioritiesOvertake(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("q", amqp091.Table{"x-max-priority": int32(10)})
	must(t, c.Qos(1, 0, false))
	c.confirmed("q", prioritized(slices.Repeat([]uint8{1}, 300)...)...)
	deliveries := c.consume("q")
	got := []string{}
	take := func() amqp091.Delivery {
		d := next(t, deliveries)
		got = append(got, marked(d))
		return d
	}
	d := take()
	c.confirmed("q", prioritized(9, 2, 9)...)
	must(t, d.Ack(false))
	for range 3 {
		must(t, take().Ack(false))
	}
	take()
	if got := strings.Join(got, " "); got != "1-0 9-0 9-2 2-1 1-1" {
		t.Errorf("got %s, want 1-0 9-0 9-2 2-1 1-1", got)
	}
}

// Dead letters keep their priority.
func TestBehaviourPrioritiesOfDeadLetters(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("dead", amqp091.Table{"x-max-priority": int32(3)})
	c.declare("q", amqp091.Table{
		"x-max-priority": int32(3), "x-message-ttl": int32(1), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
	})
	c.confirmed("q", prioritized(0, 2, 1, 2)...)
	until(t, "they expire", func() bool { return c.messages("dead") == 4 })
	if got := c.gotten("dead", 4); got != "2-1 2-3 1-2 0-0" {
		t.Errorf("got %s, want 2-1 2-3 1-2 0-0", got)
	}
}

// A clean restart keeps the order and marks no message as redelivered by mistake.
func TestPrioritiesOutliveARestart(t *testing.T) {
	data := t.TempDir()
	b, err := Start(t.Context(), Config{Name: "b1", Data: data, AMQP: "127.0.0.1:0", HTTP: "-", Groups: 2})
	must(t, err)
	c := deadLetterChannel(t, b)
	c.declare("q", amqp091.Table{"x-max-priority": int32(3)})
	c.confirmed("q", prioritized(0, 2, 1, 2, 0, 3)...)
	if got := c.gotten("q", 2); got != "3-5 2-1" {
		t.Fatalf("got %s, want 3-5 2-1", got)
	}
	stopBroker(t, b)
	c = deadLetterChannel(t, deadLetterBroker(t, data))
	c.confirmed("q", prioritized(1)...)
	if got := c.gotten("q", 9); got != "2-3 1-2 1-0 0-0 0-4" {
		t.Errorf("got %s, want 2-3 1-2 1-0 0-0 0-4", got)
	}
}

// When a leader is lost, a consumer on a living broker keeps its unacked messages of all
// priorities. The other messages arrive in order within each priority.
func TestPrioritiesOutliveALeader(t *testing.T) {
	cluster := startCluster(t, 3)
	leader := cluster.leader(firstGroup)
	c := deadLetterChannel(t, cluster.brokers[cluster.others(leader)[0]])
	c.declare("q", amqp091.Table{"x-max-priority": int32(4)})
	var priorities []uint8
	for i := range 200 {
		priorities = append(priorities, uint8(i*7%5))
	}
	c.confirmed("q", prioritized(priorities...)...)
	must(t, c.Qos(50, 0, false))
	deliveries := c.consume("q")
	var held []amqp091.Delivery
	for range 50 {
		held = append(held, next(t, deliveries))
	}
	cluster.cut(leader)
	cluster.leader(firstGroup, leader)
	c.confirmed("q", amqp091.Publishing{Priority: 4, Body: []byte("4-200")})
	must(t, held[49].Ack(true))
	got := held
	for len(got) < 201 {
		d := next(t, deliveries)
		must(t, d.Ack(false))
		got = append(got, d)
	}
	last := map[uint8]int{}
	for i, d := range got {
		var p uint8
		var n int
		if _, err := fmt.Sscanf(string(d.Body), "%d-%d", &p, &n); err != nil || p != d.Priority || d.Redelivered {
			t.Fatalf("delivery %d is %s of priority %d, %v; want its published priority and no redelivery", i, marked(d), d.Priority, err)
		}
		if before, any := last[p]; any && n <= before {
			t.Fatalf("%s arrived after %d-%d, want publish order", d.Body, p, before)
		}
		last[p] = n
	}
	if string(got[50].Body) != "4-200" {
		t.Errorf("%s comes first after the change of leader, want 4-200", got[50].Body)
	}
}
