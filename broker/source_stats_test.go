package broker

import (
	"fmt"
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/internal/figures"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/topology"
)

func TestAQueueIsDeclaredWithItsVhostsType(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("before", nil)
	source := admin.Source(sourceOf(b))
	_, err := source.PutVhost(t.Context(), topology.Vhost{Name: "/", DefaultQueueType: "quorum"}, "guest")
	must(t, err)
	for name, want := range map[string]string{"before": "classic", "after": "quorum"} {
		c.declare(name, nil)
		c.declare(name, nil)
		if q, _, err := source.Queue("/", name); err != nil || q.Type != want {
			t.Errorf("queue %s has type %s (error: %v), want %s", name, q.Type, err, want)
		}
	}
}

func TestAQueuesTrafficIsCounted(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("q", nil)
	for range 5 {
		c.confirmed("q", amqp091.Publishing{Body: []byte("m")})
	}
	if _, ok, err := c.Get("q", true); err != nil || !ok {
		t.Fatalf("get: found %v, error %v; want a message", ok, err)
	}
	deliveries, err := c.Consume("q", "", false, false, false, false, nil)
	must(t, err)
	must(t, next(t, deliveries).Nack(false, true))
	if list := admin.Source(sourceOf(b)).Consumers(); len(list) != 1 || list[0].Queue.Vhost != "/" || list[0].Queue.Name != "q" {
		t.Errorf("the consumers are %+v, want one on queue q", list)
	}
	for range 4 {
		must(t, next(t, deliveries).Ack(false))
	}
	emptied(t, b, "q")
	source := admin.Source(sourceOf(b))
	q, _, err := source.Queue("/", "q")
	must(t, err)
	want := figures.Counters{Publish: 5, Confirm: 5, GetNoAck: 1, Deliver: 5, Redeliver: 1, Ack: 4}
	if q.Counters != want {
		t.Errorf("the queue counts %+v, want %+v", q.Counters, want)
	}
	var channels figures.Counters
	for _, ch := range source.Channels() {
		channels.Add(&ch.Counters)
	}
	if channels != want {
		t.Errorf("the channels count %+v, want %+v", channels, want)
	}
	i := slices.IndexFunc(source.Exchanges(), func(x httpapi.Exchange) bool { return x.Name == "" })
	if x := source.Exchanges()[i]; x.MessageStats.PublishIn != 5 || x.MessageStats.PublishOut != 5 {
		t.Errorf("the exchange is %+v, want 5 publishes in and 5 out", x)
	}
	must(t, c.Close())
	if got := source.Totals(nil).Counters; got != want {
		t.Errorf("after the channel closed the totals are %+v, want %+v", got, want)
	}
}

func TestAQueuesTotalsOutlastItsLeaderAndItsGroup(t *testing.T) {
	c := startCluster(t, 3, func(c *Config) { c.Groups = 2 })
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	_, err := connectTo(t, c.address("b1")).QueueDeclare("q", true, false, false, false, nil)
	must(t, err)
	shows := func(name string, want uint64) {
		t.Helper()
		c.eventually(fmt.Sprintf("%d publishes, deliveries and acks at %s", want, name), func() bool {
			q, _, err := sourceOf(c.brokers[name]).Queue("/", "q")
			return err == nil && !q.Stale && q.Ready+q.Unacked == 0 && q.Publish == want && q.Deliver == want && q.Ack == want
		})
	}
	passMessage := func(total uint64) {
		t.Helper()
		ch := connectTo(t, c.address(c.running()[0]))
		deliveries, err := ch.Consume("q", "", false, false, false, false, nil)
		must(t, err)
		must(t, ch.Publish("", "q", false, false, amqp091.Publishing{}))
		must(t, next(t, deliveries).Ack(false))
		must(t, ch.Close())
		for _, name := range c.running() {
			shows(name, total)
			for _, q := range admin.Source(sourceOf(c.brokers[name])).LedQueues() {
				if !q.Stale && max(q.Publish, q.Deliver, q.Ack) > 1 {
					t.Errorf("the metrics of %s count %+v, want nothing from former leaders", name, q.Counters)
				}
			}
		}
	}
	from := c.brokers["b1"].metadata.Queue("/", "q").Group
	to := from%2 + 1
	passMessage(1)
	c.moveQueue("b1", "q", to)
	passMessage(2)
	leader := c.leader(to)
	c.stop(leader)
	c.leader(to, leader)
	passMessage(3)
}
