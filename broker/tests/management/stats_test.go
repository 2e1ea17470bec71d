package management

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestEachQueueDeletionIsCountedOnce(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t)
	c := bt.OpenChannelRaw(t, address)
	for _, name := range []string{"a", "b", "c"} {
		c.Declare(name, bt.DurableQueue)
		bt.Call[*amqp.QueueDeleteOk](c, &amqp.QueueDelete{Queue: name})
	}
	if n := bt.Get[apitypes.Overview](t, b, "overview").ChurnRates.QueuesDeleted; n != 3 {
		t.Errorf("%d deletions were counted, want 3", n)
	}
}

func TestQueueGetsDefaultTypeOfVhost(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("before", nil)
	bt.Request(t, b, bt.Guest, "PUT", "vhosts/%2f", `{"default_queue_type":"quorum"}`, 204)
	for name, want := range map[string]string{"before": "classic", "after": "quorum"} {
		c.Declare(name, nil)
		c.Declare(name, nil)
		if q := bt.Queue(t, b, name); q.Type != want {
			t.Errorf("queue %s has type %s, want %s", name, q.Type, want)
		}
	}
}

func TestAQueuesTrafficIsCounted(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("q", nil)
	for range 5 {
		c.PublishConfirmed("q", amqp091.Publishing{Body: []byte("m")})
	}
	if _, ok, err := c.Get("q", true); err != nil || !ok {
		t.Fatalf("get: found %v, error %v; want a message", ok, err)
	}
	deliveries, err := c.Consume("q", "", false, false, false, false, nil)
	bt.Must(t, err)
	bt.Must(t, bt.Next(t, deliveries).Nack(false, true))
	if list := bt.Get[[]struct{ Queue struct{ Vhost, Name string } }](t, b, "consumers"); len(list) != 1 || list[0].Queue.Vhost != "/" || list[0].Queue.Name != "q" {
		t.Errorf("the consumers are %+v, want one on queue q", list)
	}
	for range 4 {
		bt.Must(t, bt.Next(t, deliveries).Ack(false))
	}
	bt.AwaitEmpty(t, b, "q")
	type object struct {
		Stats map[string]any `json:"message_stats"`
	}
	expect := func(what string, o object, want map[string]float64) {
		t.Helper()
		for name, n := range want {
			if got, _ := o.Stats[name].(float64); got != n {
				t.Errorf("%s: got %v for the counter %s, want %v", what, got, name, n)
			}
		}
	}
	want := map[string]float64{"publish": 5, "confirm": 5, "get": 0, "get_no_ack": 1, "deliver": 5, "deliver_no_ack": 0, "redeliver": 1, "ack": 4, "return_unroutable": 0, "drop_unroutable": 0}
	expect("the queue", bt.Get[object](t, b, "queues/%2f/q"), want)
	expect("the channel", bt.Get[[]object](t, b, "channels")[0], want)
	expect("the exchange", bt.Get[object](t, b, "exchanges/%2f/amq.default"), map[string]float64{"publish_in": 5, "publish_out": 5})
	bt.Must(t, c.Close())
	expect("the overview (after the channel closed)", bt.Get[object](t, b, "overview"), want)
}
