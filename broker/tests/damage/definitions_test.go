package damage

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/log"
)

// A loss names the entries that a killed broker loses: in the topology and in the queue groups, the last one that has
// the text. The empty text spares them.
type loss struct{ inTopology, inGroups string }

// inflict is like harm, and also lets the next start go on.
func (l loss) inflict(t *testing.T, running string, sealed bool) (data string) {
	t.Helper()
	data = l.harm(t, running, sealed)
	consent(t, data)
	return data
}

func consent(t *testing.T, data string) {
	bt.Must(t, os.WriteFile(filepath.Join(data, broker.LostDefinitionsFile), nil, 0o600))
}

// harm copies a running broker's data as a kill would leave them, and harms the entries. If "sealed" is set, they lie
// in a sealed segment, so the log knows which they are. Otherwise they become holes.
func (l loss) harm(t *testing.T, running string, sealed bool) (data string) {
	t.Helper()
	data = bt.CrashCopy(t, running)
	payloads := l.find(t, bt.CrashCopy(t, running))
	if sealed {
		store := bt.ValueOf[*log.Log](t)(log.Open(filepath.Join(data, "log"), log.Options{}))
		bt.Must(t, store.Seal())
		bt.Must(t, store.Close())
		dropParity(t, data)
	} else {
		bt.Must(t, os.RemoveAll(filepath.Join(data, "log", "index"))) // A loss of power can take the running index.
	}
	for _, path := range bt.ValueOf[[]string](t)(filepath.Glob(filepath.Join(data, inLog))) {
		content := bt.ValueOf[[]byte](t)(os.ReadFile(path))
		for _, payload := range payloads {
			content = bytes.Replace(content, payload, make([]byte, len(payload)), 1)
		}
		bt.Must(t, os.WriteFile(path, content, 0o600))
	}
	return data
}

func (l loss) find(t *testing.T, data string) (payloads [][]byte) {
	t.Helper()
	store := bt.ValueOf[*log.Log](t)(log.Open(filepath.Join(data, "log"), log.Options{}))
	defer store.Close()
	for isTopology, text := range map[bool]string{true: l.inTopology, false: l.inGroups} {
		var found []byte
		for _, g := range store.Groups() {
			first, last, _ := store.Bounds(g)
			bt.Must(t, store.ReadRange(g, first.Index, last.Index, func(e log.Entry) error {
				isMessage := bytes.Contains(e.Payload, []byte("<message"))
				if (g == entry.Topology) == isTopology && !isMessage && bytes.Contains(e.Payload, []byte(text)) {
					found = bytes.Clone(e.Payload)
				}
				return nil
			}))
		}
		if text != "" && found == nil {
			t.Fatalf("no entry has %q", text)
		} else if text != "" {
			payloads = append(payloads, found)
		}
	}
	return payloads
}

// afterLoss runs a test for a sealed and for the newest segment. The check gets the broker after its first start, and
// again after a further kill.
func afterLoss(t *testing.T, l loss, prepare, check func(*testing.T, *broker.Broker)) {
	t.Parallel()
	running := t.TempDir()
	prepare(t, bt.StartIn(t, running))
	for _, sealed := range []bool{true, false} {
		t.Run(fmt.Sprint("sealed ", sealed), func(t *testing.T) {
			data := l.inflict(t, running, sealed)
			b := bt.StartIn(t, data)
			again := bt.CrashCopy(t, data)
			check(t, b)
			check(t, bt.StartIn(t, again))
		})
	}
}

func send(t *testing.T, b *broker.Broker, exchange, key string, first, end int) {
	t.Helper()
	c := bt.NewClient(t, b)
	for i := first; i < end; i++ {
		c.ExpectConfirms(exchange, key, fmt.Sprintf("<message%d>", i), true)
	}
}

func expectNotes(t *testing.T, b *broker.Broker, texts ...string) {
	t.Helper()
	notes := fmt.Sprint(bt.Get[apitypes.Node](t, b, "nodes/b1").Log.SetAside)
	for _, text := range texts {
		testsupport.ExpectText(t, "the notes", notes, text)
	}
}

func TestALostDeclareCostsNoMessageAndNoLaterBinding(t *testing.T) {
	for name, l := range map[string]loss{"alone": {inTopology: "x-lost"}, "with the queue's creation": {"x-lost", "orders"}} {
		t.Run(name, func(t *testing.T) {
			afterLoss(t, l, func(t *testing.T, b *broker.Broker) {
				c := bt.NewClient(t, b)
				c.Declare("orders", amqp091.Table{"x-lost": "yes"})
				c.Bind("orders", "key", "amq.direct")
				send(t, b, "", "orders", 0, 2)
			}, func(t *testing.T, b *broker.Broker) {
				send(t, b, "amq.direct", "key", 2, 3)
				bt.NewClient(t, b).ExpectQueue("orders", "<message0> <message1> <message2>")
				expectNotes(t, b, "a change of the definitions is lost", `queue "orders" in vhost "/" has lost its declaration`)
			})
		})
	}
}

// No later entry of the topology tells of the hole's entry.
func TestTheLastDeclareOfAStreamCostsNoMessage(t *testing.T) {
	afterLoss(t, loss{inTopology: "x-queue-type"}, func(t *testing.T, b *broker.Broker) {
		fill(t, b, amqp091.Table{"x-queue-type": "stream"})
	}, func(t *testing.T, b *broker.Broker) {
		expect(t, b, "q", amqp091.Table{"x-stream-offset": "first"}, allBut())
	})
}

func TestAQueueWithoutATraceOfItsNameGetsOne(t *testing.T) {
	afterLoss(t, loss{"x-lost", "orders"}, func(t *testing.T, b *broker.Broker) {
		c := bt.NewClient(t, b)
		c.Declare("orders", amqp091.Table{"x-lost": "yes"})
		c.Bind("orders", "key", "amq.direct")
		send(t, b, "amq.direct", "key", 0, 2)
	}, func(t *testing.T, b *broker.Broker) {
		queues := bt.Get[[]apitypes.Queue](t, b, "queues")
		if len(queues) != 1 || !strings.HasPrefix(queues[0].Name, "recovered-") {
			t.Fatalf("got the queues %+v, want one with a made-up name", queues)
		}
		bt.NewClient(t, b).ExpectQueue(queues[0].Name, "<message0> <message1>")
	})
}

func TestALostVhostKeepsItsQueuesAsTheyWereDeclared(t *testing.T) {
	afterLoss(t, loss{inTopology: "the lost one"}, func(t *testing.T, b *broker.Broker) {
		bt.Request(t, b, bt.Guest, "PUT", "vhosts/shop", `{"description":"the lost one"}`, 201)
		bt.Request(t, b, bt.Guest, "PUT", "permissions/shop/guest", `{"configure":".*","write":".*","read":".*"}`, 201, 204)
		bt.Request(t, b, bt.Guest, "PUT", "queues/shop/q", `{"durable":true,"arguments":{"x-max-length":7}}`, 201)
		bt.Request(t, b, bt.Guest, "POST", "exchanges/shop/amq.default/publish", `{"routing_key":"q","payload":"kept","payload_encoding":"string","properties":{}}`, 200)
	}, func(t *testing.T, b *broker.Broker) {
		if q := bt.Get[apitypes.Queue](t, b, "queues/shop/q"); q.Messages != 1 || q.Arguments["x-max-length"] == nil {
			t.Errorf("the queue has %d messages and the arguments %v, want 1 and x-max-length", q.Messages, q.Arguments)
		}
	})
}

func TestALostDeletionOfAQueueSparesItsSuccessor(t *testing.T) {
	t.Parallel()
	running := t.TempDir()
	b := bt.StartIn(t, running)
	c := bt.NewClient(t, b)
	c.Declare("orders", nil)
	send(t, b, "", "orders", 0, 1)
	bt.ValueOf[int](t)(c.QueueDelete("orders", false, false, false))
	deletion := loss{inTopology: "orders"}.find(t, bt.CrashCopy(t, running))[0]
	c.Declare("orders", amqp091.Table{"x-max-length": int32(7)})
	send(t, b, "", "orders", 1, 2)

	c = bt.NewClient(t, bt.StartIn(t, loss{inTopology: string(deletion)}.inflict(t, running, false)))
	c.Declare("orders", amqp091.Table{"x-max-length": int32(7)})
	c.ExpectQueue("orders", "<message1>")
}

func TestALostStepOfAMoveCostsNoMessage(t *testing.T) {
	t.Parallel()
	running := t.TempDir()
	b := bt.StartIn(t, running)
	bt.NewClient(t, b).Declare("q", nil)
	send(t, b, "", "q", 0, 1)
	declared := len(topologyPayloads(t, running))
	other := 3 - bt.GroupOf(t, b, "q")
	bt.Request(t, b, bt.Guest, "POST", "cluster/move", fmt.Sprintf(`{"vhost": "/", "queue": "q", "group": %d}`, other), 200)
	wait.For(t, "the move", func() bool { return bt.GroupOf(t, b, "q") == other })
	send(t, b, "", "q", 1, 2)
	for i, step := range topologyPayloads(t, running)[declared:] {
		t.Run(fmt.Sprint("step ", i), func(t *testing.T) {
			b := bt.StartIn(t, loss{inTopology: step}.inflict(t, running, true))
			send(t, b, "", "q", 2, 3)
			bt.NewClient(t, b).ExpectQueue("q", "<message0> <message1> <message2>")
		})
	}
}

func topologyPayloads(t *testing.T, running string) (payloads []string) {
	store := bt.ValueOf[*log.Log](t)(log.Open(filepath.Join(bt.CrashCopy(t, running), "log"), log.Options{}))
	defer store.Close()
	first, last, _ := store.Bounds(entry.Topology)
	bt.Must(t, store.ReadRange(entry.Topology, first.Index, last.Index, func(e log.Entry) error {
		if len(e.Payload) > 0 {
			payloads = append(payloads, string(e.Payload))
		}
		return nil
	}))
	return payloads
}

func TestABrokerStartsWithoutAnyOneOfItsFirstChanges(t *testing.T) {
	t.Parallel()
	running := t.TempDir()
	b := bt.StartIn(t, running)
	bt.NewClient(t, b).Declare("q", nil)
	send(t, b, "", "q", 0, 1)
	for i, change := range topologyPayloads(t, running) {
		t.Run(fmt.Sprint("change ", i), func(t *testing.T) {
			bt.NewClient(t, bt.StartIn(t, loss{inTopology: change}.inflict(t, running, false))).ExpectQueue("q", "<message0>")
		})
	}
}

func TestALostDeletionOfAUserNeedsAttention(t *testing.T) {
	afterLoss(t, loss{inTopology: "leaver"}, func(t *testing.T, b *broker.Broker) {
		bt.Request(t, b, bt.Guest, "PUT", "users/leaver", `{"password":"secret","tags":""}`, 201)
		bt.Request(t, b, bt.Guest, "DELETE", "users/leaver", "", 204)
		bt.Request(t, b, bt.Guest, "PUT", "users/later", `{"password":"secret","tags":""}`, 201)
	}, func(t *testing.T, b *broker.Broker) {
		bt.Request(t, b, bt.Guest, "GET", "users/later", "", 200)
		expectNotes(t, b, "a deleted user or a withdrawn right may be back")
		wait.For(t, "the loss to need attention", func() bool {
			return strings.Contains(bt.Request(t, b, bt.Guest, "GET", "attention", "", 200), apitypes.ChangeLost)
		})
	})
}

func TestALostDeletionOfAUserStopsEachStartUntilAnOperatorConsents(t *testing.T) {
	t.Parallel()
	running := t.TempDir()
	b := bt.StartIn(t, running)
	bt.Request(t, b, bt.Guest, "PUT", "users/leaver", `{"password":"secret","tags":""}`, 201)
	bt.Request(t, b, bt.Guest, "DELETE", "users/leaver", "", 204)
	for _, sealed := range []bool{true, false} {
		data := loss{inTopology: "leaver"}.harm(t, running, sealed)
		config := broker.Config{Name: "b1", Data: data, AMQP: "-", HTTP: "-"}
		for range 2 {
			_, err := broker.Check(config)
			testsupport.ExpectError(t, "a check without consent", err, broker.ErrDefinitionsLost)
			_, err = broker.Start(t.Context(), config)
			testsupport.ExpectError(t, "a start without consent", err, broker.ErrDefinitionsLost)
		}
		consent(t, data)
		bt.ValueOf[broker.Outlook](t)(broker.Check(config))
		expectNotes(t, bt.StartIn(t, data), "a deleted user or a withdrawn right may be back")
		_, err := os.Stat(filepath.Join(data, broker.LostDefinitionsFile))
		testsupport.ExpectError(t, "the consent after the start", err, os.ErrNotExist)
	}
}

func TestASurvivorGoesOnWithoutALostDeclare(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups, c.Fsync = 1, "always" })
	bt.NewClient(t, c.Brokers["b1"]).Declare("orders", amqp091.Table{"x-lost": "yes", "x-ack-quorum": "all"})
	send(t, c.Brokers["b1"], "", "orders", 0, 2)
	config := c.Configs["b1"]
	config.Data = loss{inTopology: "x-lost"}.harm(t, config.Data, true)
	c.Stop(c.Names...)
	c.Configs["b1"] = config

	s := bt.OpenSurvivor(t, config.Data)
	if !s.HasHoles || fmt.Sprint(s.Groups[1].Queues) != "[orders in /]" {
		t.Errorf("the survivor has holes: %t, and the queues %v; want holes, and orders", s.HasHoles, s.Groups[1].Queues)
	}
	bt.Must(t, s.Begin(""))
	c.Start("b1")
	bt.NewClient(t, c.Brokers["b1"]).ExpectQueue("orders", "<message0> <message1>")
	expectNotes(t, c.Brokers["b1"], "a change of the definitions is lost")
}
