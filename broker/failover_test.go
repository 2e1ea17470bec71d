package broker_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// The delivery count survives the loss of the leader that counted the requeues.
func TestDeliveryLimitSurvivesFailover(t *testing.T) {
	t.Parallel()
	cluster, leader, mirrors := startLeaderAndMirrors(t)
	mirror := cluster.Brokers[mirrors[0]]
	c := bt.NewClient(t, mirror)
	c.Declare("dead", nil)
	c.Declare("q", bt.DeadLettering(amqp091.Table{"x-delivery-limit": int32(1)}))
	c.PublishConfirmed("q", amqp091.Publishing{Body: []byte("poison")})
	deliveries := c.Subscribe("q")
	bt.Must(t, bt.Next(t, deliveries).Nack(false, true))
	again := bt.Next(t, deliveries)
	cluster.cut(leader)
	cluster.Leader(bt.FirstGroup, leader)
	if again.Headers["x-delivery-count"] != int64(1) {
		t.Errorf("the headers are %v, want x-delivery-count 1", again.Headers)
	}
	bt.Must(t, again.Nack(false, true))
	if d := bt.Next(t, c.Subscribe("dead")); string(d.Body) != "poison" || bt.LastDeath(d) != "q delivery_limit 1" {
		t.Errorf(bt.BrokenPromise+"the dead letter is %q with headers %v, want the body \"poison\" and one death with the reason delivery_limit", d.Body, d.Headers)
	}
	select {
	case d := <-deliveries:
		t.Errorf(bt.BrokenPromise+"%q was delivered again, want no delivery beyond the limit", d.Body)
	default:
	}
}

func TestLengthLimitsSurviveFailover(t *testing.T) {
	t.Parallel()
	cluster, leader, mirrors := startLeaderAndMirrors(t)
	c := bt.NewClient(t, cluster.Brokers[mirrors[0]])
	c.Declare("dead", nil)
	c.Declare("drop", bt.DeadLettering(amqp091.Table{"x-max-length": int32(3)}))
	c.Declare("reject", amqp091.Table{"x-max-length": int32(2), "x-overflow": "reject-publish", "x-ack-quorum": "leader"})
	c.PublishConfirmed("drop", bt.Texts("1 2 3")...)
	c.ExpectConfirms("", "reject", "1 2 3", true, true, false)
	held, _, err := c.Get("reject", false)
	bt.Must(t, err)
	cluster.cut(leader)
	cluster.Leader(bt.FirstGroup, leader)
	c.ExpectEmpty("dead") // A basic.get waits until the new leader knows which messages are unacked.
	c.ExpectConfirms("", "reject", "4 5", true, false)
	bt.Must(t, held.Ack(false))
	c.ExpectQueue("reject", "2 4")
	c.PublishConfirmed("drop", bt.Texts("4 5")...)
	for _, want := range []string{"1", "2"} {
		d, err := awaitMessage(c, "dead")
		if err != nil || string(d.Body) != want || bt.LastDeath(d) != "drop maxlen 1" {
			t.Errorf(bt.BrokenPromise+"the dead letter is %q with headers %v (error: %v), want the body %q and one death with the reason maxlen", d.Body, d.Headers, err, want)
		}
	}
	c.ExpectQueue("drop", "3 4 5")
}

// awaitMessage waits for a message in a queue.
func awaitMessage(c bt.Client, queue string) (d amqp091.Delivery, err error) {
	c.T.Helper()
	wait.For(c.T, "a message to arrive", func() (ok bool) {
		d, ok, err = c.Get(queue, true)
		return ok || err != nil
	})
	return d, err
}

// When a leader is lost, a consumer on a surviving broker keeps its unacked messages of all
// priorities. The other messages arrive in order within each priority.
func TestPrioritiesSurviveFailover(t *testing.T) {
	t.Parallel()
	cluster, leader, mirrors := startLeaderAndMirrors(t)
	c := bt.NewClient(t, cluster.Brokers[mirrors[0]])
	c.Declare("q", amqp091.Table{"x-max-priority": int32(4)})
	var priorities []uint8
	for i := range 200 {
		priorities = append(priorities, uint8(i*7%5))
	}
	c.PublishConfirmed("q", bt.Prioritized(priorities...)...)
	bt.Must(t, c.Qos(50, 0, false))
	deliveries := c.Subscribe("q")
	var held []amqp091.Delivery
	for range 50 {
		held = append(held, bt.Next(t, deliveries))
	}
	cluster.cut(leader)
	cluster.Leader(bt.FirstGroup, leader)
	c.PublishConfirmed("q", amqp091.Publishing{Priority: 4, Body: []byte("4-200")})
	bt.Must(t, held[49].Ack(true))
	got := held
	for len(got) < 201 {
		d := bt.Next(t, deliveries)
		bt.Must(t, d.Ack(false))
		got = append(got, d)
	}
	last := map[uint8]int{}
	for i, d := range got {
		var p uint8
		var n int
		if _, err := fmt.Sscanf(string(d.Body), "%d-%d", &p, &n); err != nil || p != d.Priority || d.Redelivered {
			t.Fatalf(bt.BrokenPromise+"delivery %d is %s with priority %d (parse error: %v); want its published priority and no redelivery", i, bt.Marked(d), d.Priority, err)
		}
		if before, any := last[p]; any && n <= before {
			t.Fatalf(bt.BrokenPromise+"message %s arrived after message %d-%d, want publish order", d.Body, p, before)
		}
		last[p] = n
	}
	if string(got[50].Body) != "4-200" {
		t.Errorf(bt.BrokenPromise+"%s comes first after the change of leader, want 4-200", got[50].Body)
	}
}

func TestUnusedQueuesExpireAfterFailover(t *testing.T) {
	t.Parallel()
	cluster, leader, mirrors := startLeaderAndMirrors(t)
	c := bt.NewClient(t, cluster.Brokers[mirrors[0]])
	c.Declare("consumed", nil)
	deliveries := c.Subscribe("consumed") // With x-expires, the queue could expire before it has its consumer.
	bt.Request(t, cluster.Brokers[leader], bt.Guest, "PUT", "policies/%2f/p", `{"pattern":"^consumed$","definition":{"expires":1000}}`, 201)
	declared := time.Now()
	c.Declare("unused", bt.ExpiresAfter(1000))
	cluster.Stop(leader) // After a failure, the queue waits for that broker's consumers. The simulation plays that.
	cluster.Leader(bt.FirstGroup, leader)
	bt.AwaitDeleted(t, cluster.Brokers[mirrors[1]], "unused")
	if took := time.Since(declared); took < time.Second {
		t.Errorf("the queue expired %v after it was declared, want at least 1s", took)
	}
	c.PublishConfirmed("consumed", bt.Texts("there")...)
	bt.ExpectNext(t, deliveries, "there")
}

// When the leader is lost, the active consumer stays active, even if another consumer reattaches
// first. The next consumer takes over when the active one leaves.
func TestSingleActiveConsumerSurvivesFailover(t *testing.T) {
	t.Parallel()
	cluster, leader, others := startLeaderAndMirrors(t)
	c := bt.NewClient(t, cluster.Brokers[others[0]])
	c.Declare("q", bt.SingleActive)
	type client struct {
		bt.Client
		deliveries <-chan amqp091.Delivery
	}
	// Alternate between the brokers, so that consumer order differs from broker order.
	var clients []client
	for i := range 6 {
		on := bt.NewClient(t, cluster.Brokers[others[1-i%2]])
		bt.Must(t, on.Qos(5, 0, false))
		clients = append(clients, client{on, on.Subscribe("q")})
	}
	c.PublishRange("q", 0, 20)
	bt.ExpectRange(t, clients[0].deliveries, 0, 10)
	cluster.cut(leader)
	cluster.Leader(bt.FirstGroup, leader)
	bt.ExpectRange(t, clients[0].deliveries, 10, 20)
	c.PublishRange("q", 20, 25)
	bt.ExpectRange(t, clients[0].deliveries, 20, 25)
	for i := range 3 {
		bt.Must(t, clients[i].Close())
		c.PublishRange("q", 25+5*i, 30+5*i)
		bt.ExpectRange(t, clients[i+1].deliveries, 25+5*i, 30+5*i)
		for j := i + 2; j < 6; j++ {
			bt.ExpectNoDelivery(t, fmt.Sprint("consumer ", j), clients[j].deliveries)
		}
	}
}

// The active consumer's broker is lost. The next consumer gets the lost consumer's unacked messages
// before any others.
func TestNextConsumerBecomesActiveAfterBrokerLoss(t *testing.T) {
	t.Parallel()
	cluster, leader, others := startLeaderAndMirrors(t)
	c := bt.NewClient(t, cluster.Brokers[leader])
	c.Declare("q", bt.SingleActive)
	connection := bt.Dial(t, cluster.Address(others[0]))
	lost := bt.Client{Channel: bt.OpenChannel(t, connection), T: t}
	bt.Must(t, lost.Qos(10, 0, false))
	first := lost.Subscribe("q")
	second := bt.NewClient(t, cluster.Brokers[others[1]]).Subscribe("q")
	c.PublishRange("q", 0, 30)
	bt.ExpectRange(t, first, 0, 5)
	bt.Next(t, first)
	cluster.cut(others[0])
	d := bt.Next(t, second)
	begins, err := strconv.Atoi(string(d.Body)) // The last acks may have been lost with the broker.
	if err != nil || begins > 5 || !d.Redelivered {
		t.Fatalf(bt.BrokenPromise+"the second consumer's first delivery is %s, want a redelivered message numbered 5 or lower", bt.Marked(d))
	}
	bt.Must(t, d.Ack(false))
	bt.ExpectRange(t, second, begins+1, 30)
	_ = connection.CloseDeadline(time.Now()) // The partitioned broker can't detach the consumer.
}
