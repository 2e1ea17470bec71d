package broker

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/queue"
)

// brief returns the arguments of a queue that expires when unused for the given time.
func brief(milliseconds int32) amqp091.Table { return amqp091.Table{"x-expires": milliseconds} }

// gone waits until a queue has left a broker's registry and groups.
func gone(t *testing.T, b *Broker, name string) {
	t.Helper()
	until(t, name+" is gone", func() bool { return b.metadata.Queue("/", name) == nil })
	_, err := openChannel(t, dial(t, b.AMQPAddr().String())).QueueDeclarePassive(name, false, false, false, false, nil)
	var refusal *amqp091.Error
	if !errors.As(err, &refusal) || refusal.Code != 404 {
		t.Errorf("looking up %s returned %v, want 404", name, err)
	}
}

func TestBehaviourUnusedQueuesExpire(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("dead", nil)
	dies := limited(brief(100))
	delete(dies, "x-queue-type")
	declared := time.Now()
	c.declare("classic", dies)
	c.declare("quorum", amqp091.Table{"x-expires": int64(100), "x-queue-type": "quorum"})
	_, err := c.QueueDeclare("memory", false, true, true, false, brief(100))
	must(t, err)
	c.declare("never", nil)
	for _, q := range []string{"classic", "quorum", "memory", "never"} {
		c.confirmed(q, texts("lost")...) // Publishing doesn't count as use.
	}
	for _, q := range []string{"classic", "quorum", "memory"} {
		gone(t, b, q)
	}
	if took := time.Since(declared); took < 100*time.Millisecond {
		t.Errorf("the queues expired after %v, want at least 100ms", took)
	}
	// An expired queue's messages are not dead-lettered.
	c.getsNothing("dead")
	c.takes("never", "lost")
	// It may be declared again, and is empty.
	c.declare("classic", brief(60000))
	c.getsNothing("classic")
}

// Consumers, gets and declares count as use.
func TestBehaviourUsedQueuesDontExpire(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	const life = 1000 // This tolerates a machine that stalls for half as long.
	uses := map[string]func(){
		"get":     func() { c.getsNothing("get") },
		"passive": func() { c.messages("passive") },
		"declare": func() { c.declare("declare", brief(life)) },
		"quiet":   func() { must(t, c.quietly("quiet", brief(life))) },
	}
	for q := range uses {
		c.declare(q, brief(life))
	}
	c.declare("consumed", brief(life))
	deliveries := c.consume("consumed")
	c.declare("unused", brief(life))
	for began := time.Now(); time.Since(began) < 3*life*time.Millisecond; {
		for _, use := range uses {
			use()
		}
	}
	gone(t, b, "unused")
	for q := range uses {
		if b.metadata.Queue("/", q) == nil {
			t.Errorf("queue %s expired although it is in use", q)
		}
	}
	c.confirmed("consumed", texts("there")...)
	d := next(t, deliveries)
	must(t, d.Ack(false))
	// The timer starts when the last consumer leaves.
	ended := time.Now()
	must(t, c.Cancel(d.ConsumerTag, false))
	gone(t, b, "consumed")
	if took := time.Since(ended); took < life*time.Millisecond {
		t.Errorf("the queue expired %v after its last consumer left, want at least 1s", took)
	}
}

// quietly declares a queue without waiting for an answer.
func (c deadLetterClient) quietly(name string, arguments amqp091.Table) error {
	_, err := c.QueueDeclare(name, true, false, false, true, arguments)
	return err
}

// Clients use a queue just as it expires. Either the deletion wins, and they get an error or a new
// queue, or the queue stays.
func TestAQueueIsNotDeletedUnderItsUsers(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	for i := range 40 {
		name := fmt.Sprint("q", i)
		c := deadLetterChannel(t, b)
		cancelled := c.NotifyCancel(make(chan string, 1))
		c.declare(name, brief(10))
		declared := time.Now()
		until(t, "it is time", func() bool { return time.Since(declared) > time.Duration(2*i)*time.Millisecond })
		deliveries, err := c.Consume(name, "", true, false, false, false, nil)
		if err != nil {
			if !strings.Contains(err.Error(), "no queue '"+name+"'") {
				t.Fatal(err)
			}
			continue
		}
		c.confirmed(name, texts("there")...)
		select {
		case d := <-deliveries:
			if string(d.Body) != "there" {
				t.Errorf("got %q, want 'there'", d.Body)
			}
		case tag := <-cancelled:
			t.Fatalf("%s was cancelled", tag)
		}
	}
}

func TestUnusedQueuesExpireUnderALaterLeader(t *testing.T) {
	cluster := startCluster(t, 3)
	leader := cluster.leader(firstGroup)
	mirrors := cluster.others(leader)
	c := deadLetterChannel(t, cluster.brokers[mirrors[0]])
	c.declare("unused", brief(1000))
	c.declare("consumed", brief(1000))
	deliveries := c.consume("consumed")
	changed := time.Now()
	cluster.cut(leader)
	cluster.leader(firstGroup, leader)
	// The timer restarts.
	gone(t, cluster.brokers[mirrors[1]], "unused")
	if took := time.Since(changed); took < time.Second {
		t.Errorf("the queue expired %v after the change of leader, want at least 1s", took)
	}
	c.confirmed("consumed", texts("there")...)
	if d := next(t, deliveries); string(d.Body) != "there" {
		t.Errorf("got %q, want 'there'", d.Body)
	}
}

// A leader deletes a queue from its group but fails to unregister it. The next leader or the next
// declare finishes the deletion.
func TestADeletionIsFinished(t *testing.T) {
	cluster := startCluster(t, 3)
	leader := cluster.leader(firstGroup)
	mirrors := cluster.others(leader)
	b := cluster.brokers[mirrors[0]]
	c := deadLetterChannel(t, b)
	remove := func(name string) {
		t.Helper()
		c.declare(name, brief(60000))
		q := b.metadata.Queue("/", name)
		_, err := b.gateways.Get(q.Group).SubmitAndWait(t.Context(), queue.AppendDelete(raftgroup.TakeOps(), q.ID, false))
		must(t, err)
	}
	remove("declared")
	c.declare("declared", brief(60000))
	c.confirmed("declared", texts("there")...)
	c.takes("declared", "there")
	remove("looked at")
	if _, err := c.QueueDeclarePassive("looked at", true, false, false, false, nil); err == nil {
		t.Error("a passive declare found the deleted queue")
	}
	c = deadLetterChannel(t, b)
	remove("inherited")
	cluster.cut(leader)
	cluster.leader(firstGroup, leader)
	gone(t, b, "inherited")
}
