package management

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestMetricsUnderRabbitMQsNames(t *testing.T) {
	t.Parallel()
	metrics := bt.FreeAddress(t)
	b, address := bt.StartBroker(t, func(c *broker.Config) { c.Prometheus = metrics })
	bt.Request(t, b, bt.Guest, "PUT", "vhosts/shop", "", 201)
	bt.Request(t, b, bt.Guest, "PUT", "queues/shop/orders", `{"durable":true}`, 201)
	ch := bt.OpenChannel(t, bt.Dial(t, address))
	bt.DeclareQueue(t, ch, "a \"b\" \\c", nil)
	for _, size := range []int{100, 101, 300_000} { // The largest body spans several frames.
		bt.PublishConfirmed(t, ch, "a \"b\" \\c", make([]byte, size))
	}
	get := func(path string) string {
		r, err := http.Get("http://" + metrics + path)
		bt.Must(t, err)
		defer r.Body.Close()
		text, err := io.ReadAll(r.Body)
		bt.Must(t, err)
		return fmt.Sprintf("%d\n%s", r.StatusCode, text)
	}
	bt.Must(t, ch.Publish("", "nowhere", false, false, amqp091.Publishing{Body: make([]byte, 300_000)}))
	bt.PublishConfirmed(t, ch, "a \"b\" \\c", nil)
	const ofOrders = `queue_messages_ready{queue="orders",vhost="shop"} 0`
	const ofOther = `queue_messages_ready{queue="a \"b\" \\c",vhost="/"} 4`
	for _, c := range []struct {
		path          string
		wanted, other []string
	}{
		{"/metrics", []string{
			"rabbitmq_queue_messages_ready 4", `rabbitmq_message_size_bytes_bucket{protocol="amqp091",le="100"} 2`,
			`rabbitmq_message_size_bytes_bucket{protocol="amqp091",le="1000"} 3`, `rabbitmq_message_size_bytes_sum{protocol="amqp091"} 600201`,
		}, []string{"orders"}},
		{"/metrics/per-object", []string{"\nrabbitmq_" + ofOrders, "\nrabbitmq_" + ofOther}, nil},
		{"/metrics/detailed", []string{`rabbitmq_endpoint="detailed"`}, []string{"queue_messages"}},
		{"/metrics/detailed?family=queue_coarse_metrics&family=queue_metrics&family=queue_consumer_count&vhost=shop&family=none", []string{"rabbitmq_detailed_" + ofOrders}, []string{"connections", ofOther}},
		{"/metrics/detailed?family=exchange_names&vhost=shop", []string{`rabbitmq_cluster_exchange_name{exchange="amq.fanout",type="fanout",vhost="shop"} 1`}, []string{`vhost="/"`}},
		{"/metrics/memory-breakdown", []string{"rabbitmq_memory_"}, []string{"queue"}},
	} {
		got := get(c.path)
		for _, text := range c.wanted {
			if !strings.HasPrefix(got, "200") || !strings.Contains(got, text) {
				t.Errorf("%s: want status 200 and %s, got %.2000s", c.path, text, got)
			}
		}
		for _, text := range c.other {
			if strings.Contains(got, text) {
				t.Errorf("%s contains %s, want it absent", c.path, text)
			}
		}
	}
	if got := get("/api/overview"); !strings.HasPrefix(got, "404") {
		t.Errorf("/api/overview on the metrics port answered %s, want 404", got)
	}
}

func TestBrokerStartsWhenMetricsPortIsInUse(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	bt.Must(t, err)
	defer taken.Close()
	_, address := bt.StartBroker(t, func(c *broker.Config) { c.Prometheus = taken.Addr().String() })
	bt.OpenChannel(t, bt.Dial(t, address))
}

func TestEachProtocolCountsUnderItsOwnLabel(t *testing.T) {
	t.Parallel()
	const free = "127.0.0.1:0"
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Prometheus, c.MQTT, c.STOMP, c.Groups = free, free, free, 1 })
	bt.AwaitFormed(t, b)
	for _, version := range []uint64{3, 4, 5} {
		c := mqtttest.Dial(t, b.Addr("mqtt").String(), version).Connect("clean=1 client=c")
		c.Publish("topic=t qos=1")
		c.Disconnect()
	}
	stomptest.Dial(t, b.Addr("stomp").String()).Login().Do("SEND destination:/queue/q")
	for label, n := range map[string]int{"amqp091": 0, "mqtt310": 1, "mqtt311": 1, "mqtt50": 1, "STOMP 1.2": 1} {
		line := fmt.Sprintf("rabbitmq_global_messages_received_total{protocol=%q} %d\n", label, n)
		wait.For(t, line, func() bool {
			_, text := bt.Fetch(t, bt.Guest, "GET", "http://"+b.Addr("prometheus").String()+"/metrics", "")
			return strings.Contains(text, line)
		})
	}
}
