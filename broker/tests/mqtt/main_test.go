// Package mqtt tests MQTT on whole brokers. The suite "devices" has the tests that kill, pause and lose brokers.
package mqtt

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestMain(m *testing.M) { os.Exit(bt.Run(m)) }

// persistent holds the fields of a CONNECT for a persistent session, in each version. The client id follows.
const persistent = "session-expiry=3600 client="

// served is a broker with both listeners.
type served struct {
	*broker.Broker
	t *testing.T
}

func listen(c *broker.Config) { c.MQTT, c.WebMQTT, c.Groups = "127.0.0.1:0", "127.0.0.1:0", 1 }

// start starts a broker for a parallel test.
func start(t *testing.T, change ...func(*broker.Config)) served {
	t.Helper()
	t.Parallel()
	return startAnother(t, change...)
}

func startAnother(t *testing.T, change ...func(*broker.Config)) served {
	t.Helper()
	b, _ := bt.StartBroker(t, slices.Insert(change, 0, listen)...)
	bt.AwaitFormed(t, b)
	return served{b, t}
}

func in(data string) func(*broker.Config) { return func(c *broker.Config) { c.Data = data } }

// settings takes words of the form key=value.
func settings(words string) func(*broker.Config) {
	return func(c *broker.Config) {
		c.Protocols = map[string]string{}
		for word := range strings.FieldsSeq(words) {
			key, value, _ := strings.Cut(word, "=")
			c.Protocols["mqtt."+key] = value
		}
	}
}

// cluster has three brokers. The links of b3 pass proxies, so that a test can cut it off.
type cluster struct {
	*bt.Cluster
	t     *testing.T
	wires []*proxy.Proxy
}

func startCluster(t *testing.T, change ...func(*broker.Config)) *cluster {
	t.Helper()
	t.Parallel()
	c := &cluster{Cluster: bt.NewCluster(t, 3, slices.Insert(change, 0, listen)...), t: t}
	for name, config := range c.Configs {
		config.Cluster = maps.Clone(config.Cluster)
		for peer, address := range config.Cluster {
			if (name == "b3") != (peer == "b3") {
				wire := proxy.Start(t, address)
				c.wires, config.Cluster[peer] = append(c.wires, wire), wire.Address()
			}
		}
		c.Configs[name] = config
	}
	t.Cleanup(func() { // The brokers must stop before their proxies.
		c.Isolated = map[string]bool{"b1": true, "b2": true, "b3": true}
		c.Stop(c.Running()...)
	})
	c.SetUpFormed()
	return c
}

func (c *cluster) at(n int) served { return served{c.Brokers[fmt.Sprint("b", n)], c.t} }

func (c *cluster) setWires(mode proxy.Mode) {
	for _, wire := range c.wires {
		wire.Set(mode, mode)
	}
}

// run runs a subtest on the same brokers.
func (c *cluster) run(name string, f func(*testing.T, *cluster)) {
	c.t.Run(name, func(t *testing.T) { f(t, &cluster{c.Cluster, t, c.wires}) })
}

// inEachVersion runs a subtest for MQTT 3.1.1 and one for MQTT 5. Each gets a name for its clients and topics.
func (c *cluster) inEachVersion(name string, f func(c *cluster, version uint64, id string)) {
	for _, version := range []uint64{4, 5} {
		id := fmt.Sprint(strings.ReplaceAll(name, " ", "-"), "-", version)
		c.run(id, func(_ *testing.T, c *cluster) { f(c, version, id) })
	}
}

func (b served) dial(version uint64) *mqtttest.Client {
	b.t.Helper()
	return mqtttest.Dial(b.t, b.Addr("mqtt").String(), version)
}

// connect connects a client of MQTT 5.
func (b served) connect(fields string, want ...string) *mqtttest.Client {
	b.t.Helper()
	return b.dial(5).Connect(fields, want...)
}

// clean connects a client of MQTT 5 with a clean session.
func (b served) clean() *mqtttest.Client {
	b.t.Helper()
	return b.connect("clean=1")
}

func (b served) expectRefusal(version uint64, fields, reason string) {
	b.t.Helper()
	c := b.dial(version)
	c.Send("CONNECT " + fields)
	c.Expect("CONNACK present=0 reason=" + reason)
	c.ExpectEnd()
}

func (b served) amqp() bt.Client { return bt.NewClient(b.t, b.Broker) }

func (b served) request(method, path, body string) {
	b.t.Helper()
	bt.Request(b.t, b.Broker, bt.Guest, method, path, body, 200, 201, 204)
}

func (b served) put(path, body string) {
	b.t.Helper()
	b.request("PUT", path, body)
}

func (b served) connections() []apitypes.Connection {
	return bt.Get[[]apitypes.Connection](b.t, b.Broker, "connections")
}

// awaitQueues waits until the given number of queues has the text in their names.
func (b served) awaitQueues(text string, want int) {
	b.t.Helper()
	wait.For(b.t, fmt.Sprintf("%d queues with %q in their names", want, text), func() bool {
		all := bt.Get[[]apitypes.Queue](b.t, b.Broker, "queues")
		return len(slices.DeleteFunc(all, func(q apitypes.Queue) bool { return !strings.Contains(q.Name, text) })) == want
	})
}

// bindings returns the number of bindings of amq.topic.
func (b served) bindings() int {
	return len(bt.Get[[]struct{}](b.t, b.Broker, "exchanges/%2f/amq.topic/bindings/source"))
}

func queueOf(client string) string { return "mqtt-subscription-" + client + "qos1" }

// awaitMessages waits until a session's queue has the given numbers of ready and of unacked messages.
func (b served) awaitMessages(client string, ready, unacked int) {
	b.t.Helper()
	wait.For(b.t, fmt.Sprintf("%d ready and %d unacked messages for %s", ready, unacked, client), func() bool {
		q := bt.Get[struct {
			Ready   int `json:"messages_ready"`
			Unacked int `json:"messages_unacknowledged"`
		}](b.t, b.Broker, "queues/%2f/"+queueOf(client))
		return q.Ready == ready && q.Unacked == unacked
	})
}

var marks atomic.Int64

// expectOnly publishes a mark, and checks that the subscriber gets exactly the given payloads before it,
// apart from earlier marks. It finishes all exchanges.
func (b served) expectOnly(subscriber *mqtttest.Client, topic, payloads string) {
	b.t.Helper()
	publisher, mark := b.clean(), fmt.Sprint("mark", marks.Add(1))
	publisher.Publish("qos=1 payload=" + mark + " topic=" + topic)
	publisher.Disconnect()
	var got []string
	for unreleased := map[string]bool{}; !slices.Contains(got, mark) || len(unreleased) > 0; {
		p := subscriber.Expect("!why")
		id := " id=" + p.Get("id")
		switch {
		case p.Kind() == "PUBREL":
			delete(unreleased, id)
			subscriber.Send("PUBCOMP" + id)
			continue
		case p.Number("qos") == 1:
			subscriber.Send("PUBACK" + id)
		case p.Number("qos") == 2:
			unreleased[id] = true
			subscriber.Send("PUBREC" + id)
		}
		got = append(got, p.Get("payload"))
	}
	got = slices.DeleteFunc(got, func(payload string) bool { return strings.HasPrefix(payload, "mark") })
	bt.ExpectMessages(b.t, "of the subscriber", got, strings.Fields(payloads))
	subscriber.Sync()
}
