package management

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/breakdown"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func withPrometheus(c *broker.Config) { c.Prometheus = "127.0.0.1:0" }

// seriesOf returns the values of a metric's series whose labels contain the text.
func seriesOf(t *testing.T, b *broker.Broker, path, metric, labels string) (values []float64) {
	t.Helper()
	status, text := bt.Fetch(t, bt.Guest, "GET", "http://"+b.Addr("prometheus").String()+path, "")
	if status != 200 {
		t.Fatalf("%s: got status %d, want 200: %s", path, status, text)
	}
	for line := range strings.Lines(text) {
		end := strings.LastIndex(line, " ")
		if strings.HasPrefix(line, metric+"{") && strings.Contains(line[:end], labels) {
			values = append(values, bt.ValueOf[float64](t)(strconv.ParseFloat(strings.TrimSpace(line[end:]), 64)))
		}
	}
	return values
}

func awaitSeries(t *testing.T, b *broker.Broker, path, metric, labels string, want ...float64) {
	t.Helper()
	wait.Until(t, metric+" with "+labels, func() error {
		if got := seriesOf(t, b, path, metric, labels); fmt.Sprint(got) != fmt.Sprint(want) {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return nil
	})
}

func TestAChannelsCountsHaveTheLabelsOfExchangeAndQueue(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, withPrometheus, func(c *broker.Config) { c.PrometheusPerObject = true })
	c := bt.NewClient(t, b)
	c.Declare("q", nil)
	c.Bind("q", "k", "amq.direct")
	c.PublishAll("amq.direct", "k", bt.Texts("a b c")...)
	c.PublishAll("amq.topic", "k", bt.Texts("d")...)
	c.Take("q", 2)
	for _, want := range []struct {
		metric, labels string
		value          float64
	}{
		{"channel_messages_published_total", `exchange="amq.direct",vhost="/"`, 3},
		{"channel_messages_confirmed_total", `exchange="amq.direct",vhost="/"`, 3},
		{"channel_messages_unroutable_dropped_total", `exchange="amq.topic",vhost="/"`, 1},
		{"channel_get_total", `queue="q",vhost="/"`, 2},
		{"queue_messages_ready", `queue="q",vhost="/"`, 1},
		{"queue_consumer_utilisation", `queue="q",vhost="/"`, 0},
	} {
		awaitSeries(t, b, "/metrics", "rabbitmq_"+want.metric, want.labels, want.value)
	}
}

func TestAChannelsSeriesAreBoundedAndKeepTheirSum(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, withPrometheus)
	c := bt.NewClient(t, b)
	const exchanges = breakdown.MaxNames + 3
	for i := range exchanges {
		c.DeclareExchange(strconv.Itoa(i), "fanout")
		c.PublishAll(strconv.Itoa(i), "", bt.Texts("a")...)
	}
	wait.Until(t, "all publishes are counted", func() error {
		values := seriesOf(t, b, "/metrics/per-object", "rabbitmq_channel_messages_published_total", "")
		sum := 0.0
		for _, value := range values {
			sum += value
		}
		if len(values) != breakdown.MaxNames+1 || sum != exchanges {
			return fmt.Errorf("got %d series with the sum %v, want %d with the sum %d", len(values), sum, breakdown.MaxNames+1, exchanges)
		}
		return nil
	})
}

func TestTheConnectionsOfALocalShovelHaveSeriesOfTheirOwn(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, withPrometheus)
	c := bt.NewClient(t, b)
	c.Declare("from", nil)
	c.Declare("to", nil)
	bt.Request(t, b, bt.Guest, "PUT", "parameters/shovel/%2f/s", `{"value":{"src-uri":"amqp://","src-queue":"from","dest-uri":"amqp://","dest-queue":"to"}}`, 201)
	awaitSeries(t, b, "/metrics/per-object", "rabbitmq_shovel_dynamic", `status="running"`, 1)
}

func TestEachBrokerTellsTheTimestampOfAQueuesFirstMessage(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3, withPrometheus)
	c := bt.NewClient(t, cluster.Brokers["b1"])
	c.Declare("q", nil)
	c.PublishConfirmed("q", amqp091.Publishing{Timestamp: time.Unix(1000, 0)}, amqp091.Publishing{Timestamp: time.Unix(2000, 0)}, amqp091.Publishing{})
	for _, want := range []uint64{1000, 2000, 0} { // 0 stands for none.
		for name, b := range cluster.Brokers {
			wait.For(t, fmt.Sprint(name, " tells ", want), func() bool {
				one, list := bt.Queue(t, b, "q"), bt.Get[[]apitypes.Queue](t, b, "queues")
				return headOf(one) == want && headOf(list[0]) == want
			})
			if want != 0 && name == bt.Queue(t, b, "q").Node {
				awaitSeries(t, b, "/metrics/per-object", "rabbitmq_queue_head_message_timestamp", `queue="q"`, float64(want))
			}
		}
		c.Take("q", 1)
	}
	for _, b := range cluster.Brokers { // Nagios builds such names.
		bt.ExpectAnswer(t, b, bt.Guest, "GET", "nodes/rabbit@b2", "", 200, `"name":"b2"`)
	}
}

func headOf(q apitypes.Queue) uint64 {
	if q.HeadTimestamp == nil {
		return 0
	}
	return *q.HeadTimestamp
}

func TestStampsReachTheConsumer(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Name, c.StampTime, c.StampBroker = "east", "if-missing", "always" })
	c := bt.NewClient(t, b)
	c.Declare("q", nil)
	before, own := time.Now(), time.Unix(1000, 0)
	c.PublishConfirmed("q", amqp091.Publishing{}, amqp091.Publishing{Timestamp: own, Headers: amqp091.Table{"x-routed-by": "west"}})
	deliveries := c.Subscribe("q")
	first, second := bt.Next(t, deliveries), bt.Next(t, deliveries)
	millis, _ := first.Headers["timestamp_in_ms"].(int64)
	if millis < before.UnixMilli() || millis > time.Now().UnixMilli() || first.Timestamp.Unix() != millis/1000 {
		t.Errorf("got the timestamp %v and the headers %v, want the time of arrival", first.Timestamp, first.Headers)
	}
	if !second.Timestamp.Equal(own) || second.Headers["x-routed-by"] != "east" {
		t.Errorf("got the timestamp %v and the headers %v, want the publisher's time and the broker's name", second.Timestamp, second.Headers)
	}
}
