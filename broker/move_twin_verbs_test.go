package broker_test

import (
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// trial runs the scripts of a twinRow on one queue, and records the answers.
//
// A script has statements that end with ";". A statement is a verb with its words. A capital letter before it names
// the AMQP 0-9-1 client, each of which has its own connection. QUEUE stands for the queue's name.
type trial struct {
	t          *testing.T
	at         *broker.Broker // all clients use this broker
	row        twinRow
	id         string
	name, side string // the side queue stays; it takes the dead letters, or sends them
	arguments  amqp091.Table
	clients    map[string]*trialClient
	answers    []string
	otherProtocols
	delayedIDs map[string]string // by body
	deletion   string            // the request that deletes the chosen message
}

// trialClient is an AMQP 0-9-1 client of a trial.
type trialClient struct {
	bt.Client
	*trial
	connection *amqp091.Connection
	deliveries <-chan amqp091.Delivery
	unacked    map[string]amqp091.Delivery // by body
}

// newTrial declares a row's queues in the group that the broker "home" leads, and connects the clients.
func newTrial(t *testing.T, home, at *broker.Broker, id string, row twinRow) *trial {
	q := &trial{t: t, at: at, row: row, id: id, name: id, side: id + ".side", clients: make(map[string]*trialClient)}
	scripts := row.before + ";" + row.during + ";" + row.after
	if strings.Contains(scripts, "mqtt-") {
		q.name = "mqtt-subscription-" + id + "qos1"
	}
	q.arguments = amqp091.Table{"x-queue-leader-locator": "client-local"}
	maps.Copy(q.arguments, row.arguments)
	delete(q.arguments, "auto-delete")
	if row.arguments["x-dead-letter-exchange"] != nil {
		q.arguments["x-dead-letter-routing-key"] = q.side
	}
	declarer := q.connect(home)
	bt.ValueOf[amqp091.Queue](t)(declarer.declare())
	if strings.Contains(scripts, "side") {
		declarer.Declare(q.side, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": q.name})
	}
	bt.Must(t, declarer.connection.Close())
	for _, name := range []string{"", "A", "B", "C"} {
		if name == "" || strings.Contains(scripts, name+" ") {
			q.clients[name] = q.connect(at)
		}
	}
	return q
}

func (q *trial) connect(b *broker.Broker) *trialClient {
	c := &trialClient{trial: q, connection: bt.Dial(q.t, b.AMQPAddr().String()), unacked: make(map[string]amqp091.Delivery)}
	c.Client = bt.Client{Channel: bt.OpenChannel(q.t, c.connection), T: q.t}
	return c
}

func (q *trial) run(script string) {
	for statement := range strings.SplitSeq(script, ";") {
		words, client := strings.Fields(strings.ReplaceAll(statement, "QUEUE", q.name)), ""
		if len(words) == 0 {
			continue
		}
		if len(words[0]) == 1 {
			client, words = words[0], words[1:]
		}
		c := q.clients[client]
		if c.Channel.IsClosed() { // The broker has refused an earlier verb.
			c.Channel = bt.OpenChannel(q.t, c.connection)
		}
		answer := verbOf(q.t, words[0])(c, words[1:])
		q.answers = append(q.answers, strings.TrimSpace(statement)+": "+strings.ReplaceAll(answer, q.name, "Q"))
	}
}

// conclude runs the last script. It then ends all clients, and takes the messages that the queue has left.
func (q *trial) conclude() {
	q.run(q.row.after)
	q.closeOtherProtocols()
	for _, c := range q.clients {
		_ = c.connection.Close() // A verb may have closed it.
	}
	q.clients[""] = q.connect(q.at)
	q.run("rest")
}

// verb does one operation, and returns its answer.
type verb func(c *trialClient, words []string) string

func verbOf(t *testing.T, name string) verb {
	for _, verbs := range []map[string]verb{publishVerbs, consumeVerbs, queueVerbs, httpVerbs, protocolVerbs} {
		if verbs[name] != nil {
			return verbs[name]
		}
	}
	t.Fatalf("there is no verb %q", name)
	return nil
}

var publishVerbs = map[string]verb{
	"publish":      func(c *trialClient, words []string) string { return c.publish("", c.name, words) },
	"route":        func(c *trialClient, words []string) string { return c.publish("amq.direct", c.name, words) },
	"side-publish": func(c *trialClient, words []string) string { return c.publish("", c.side, words) },
	"fill": func(c *trialClient, words []string) string {
		return fmt.Sprint(strings.Count(c.publish("", c.name, bt.Numbers(c.number(words[0]))), "true"))
	},
	"begin":  func(c *trialClient, _ []string) string { return c.answer(c.Tx()) },
	"commit": func(c *trialClient, _ []string) string { return c.answer(c.TxCommit()) },
	"send": func(c *trialClient, words []string) string {
		return c.answer(c.Publish("", c.name, false, false, messageOf(words[0])))
	},
}

var consumeVerbs = map[string]verb{
	"get":  func(c *trialClient, _ []string) string { return c.get(c.name, false) },
	"take": func(c *trialClient, _ []string) string { return c.get(c.name, true) },
	"consume": func(c *trialClient, words []string) string {
		var err error
		if prefetch := c.number(words[0]); prefetch > 0 {
			bt.Must(c.t, c.Qos(prefetch, 0, false))
		}
		c.deliveries, err = c.Consume(c.name, "tag", false, len(words) > 1, false, false, nil)
		return c.answer(err)
	},
	"share":  func(c *trialClient, words []string) string { return c.answer(c.Qos(c.number(words[0]), 0, true)) },
	"next":   func(c *trialClient, words []string) string { return c.receive(c.deliveries, c.number(words[0])) },
	"ack":    func(c *trialClient, words []string) string { return c.answer(c.unacked[words[0]].Ack(false)) },
	"nack":   func(c *trialClient, words []string) string { return c.answer(c.unacked[words[0]].Nack(false, true)) },
	"return": func(c *trialClient, words []string) string { return c.answer(c.unacked[words[0]].Reject(true)) },
	"reject": func(c *trialClient, words []string) string { return c.answer(c.unacked[words[0]].Reject(false)) },
	//lint:ignore SA1019 Applications still send basic.recover.
	"recover": func(c *trialClient, _ []string) string { return c.answer(c.Recover(true)) },
	"cancel":  func(c *trialClient, _ []string) string { return c.answer(c.Cancel("tag", false)) },
	"close":   func(c *trialClient, _ []string) string { return c.answer(c.connection.Close()) },
	"side": func(c *trialClient, words []string) string {
		if c.deliveries == nil {
			c.deliveries = c.Subscribe(c.side)
		}
		return c.receive(c.deliveries, c.number(words[0]))
	},
	"side-reject": func(c *trialClient, _ []string) string {
		body := c.get(c.side, false)
		return c.answer(c.unacked[body].Reject(false), body)
	},
}

var queueVerbs = map[string]verb{
	"count": func(c *trialClient, _ []string) string {
		q, err := c.QueueDeclarePassive(c.name, true, false, false, false, nil)
		return c.answer(err, q.Messages, q.Consumers)
	},
	"declare": func(c *trialClient, _ []string) string {
		q, err := c.declare()
		return c.answer(err, q.Messages, q.Consumers)
	},
	"bind": func(c *trialClient, _ []string) string {
		return c.answer(c.QueueBind(c.name, c.name, "amq.direct", false, nil))
	},
	"purge": func(c *trialClient, _ []string) string {
		n, err := c.QueuePurge(c.name, false)
		return c.answer(err, n)
	},
	"delete": func(c *trialClient, words []string) string {
		condition := strings.Join(words, "")
		n, err := c.QueueDelete(c.name, condition == "if-unused", condition == "if-empty", false)
		return c.answer(err, n)
	},
	"gone": func(c *trialClient, _ []string) string {
		wait.For(c.t, "the queue to be deleted, as its twin was", func() bool { return !bt.HasQueue(c.t, c.at, c.name) })
		return "ok"
	},
	"rest": func(c *trialClient, _ []string) string {
		wait.For(c.t, "the unacked messages to return", func() bool {
			q, _, err := c.at.Source().Queue("/", c.name)
			return err != nil || q.Unacked == 0
		})
		var rest []string
		for {
			d, found, err := c.Get(c.name, true)
			if !found {
				return c.answer(err, rest)
			}
			rest = append(rest, describeDelivery(d))
		}
	},
}

func (c *trialClient) declare() (amqp091.Queue, error) {
	return c.QueueDeclare(c.name, true, c.row.arguments["auto-delete"] != nil, false, false, c.arguments)
}

// answer returns the broker's refusal, or else the values.
func (c *trialClient) answer(err error, values ...any) string {
	if refusal, is := errors.AsType[*amqp091.Error](err); is && refusal.Server {
		return fmt.Sprint(refusal.Code, " ", refusal.Reason)
	}
	bt.Must(c.t, err)
	return strings.TrimSpace("ok " + fmt.Sprintln(values...))
}

func (c *trialClient) number(word string) int { return bt.ValueOf[int](c.t)(strconv.Atoi(word)) }

// messageOf takes a body, which may be followed by properties and headers: "a,priority=1,x-delay=5".
func messageOf(word string) amqp091.Publishing {
	parts := strings.Split(word, ",")
	m := amqp091.Publishing{Body: []byte(parts[0]), Headers: amqp091.Table{}, DeliveryMode: amqp091.Persistent}
	for _, part := range parts[1:] {
		name, text, _ := strings.Cut(part, "=")
		n, err := strconv.ParseInt(text, 10, 64)
		switch {
		case name == "priority":
			m.Priority = uint8(n)
		case name == "expiration":
			m.Expiration = text
		case err == nil:
			m.Headers[name] = n
		default:
			m.Headers[name] = text
		}
	}
	return m
}

func (c *trialClient) publish(exchange, key string, words []string) string {
	var messages []amqp091.Publishing
	for _, word := range words {
		messages = append(messages, messageOf(word))
	}
	return fmt.Sprint(c.PublishAll(exchange, key, messages...))
}

func (c *trialClient) get(queue string, autoAck bool) string {
	d, found, err := c.Get(queue, autoAck)
	if !found {
		return c.answer(err, "empty")
	}
	c.unacked[string(d.Body)] = d
	if queue == c.side {
		return string(d.Body)
	}
	return fmt.Sprint(describeDelivery(d), " leaves ", d.MessageCount)
}

func (c *trialClient) receive(from <-chan amqp091.Delivery, n int) string {
	var got []string
	for range n {
		d := bt.Next(c.t, from)
		c.unacked[string(d.Body)] = d
		got = append(got, describeDelivery(d))
	}
	return strings.Join(got, " ")
}

func describeDelivery(d amqp091.Delivery) string {
	text := bt.Marked(d)
	for _, header := range []string{"x-delivery-count", "x-acquired-count", "x-first-death-reason"} {
		if value := d.Headers[header]; value != nil {
			text += fmt.Sprint(",", header, "=", value)
		}
	}
	return text
}
