package beside

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
)

var routingSeed = flag.Uint64("routing-seed", 0, "with -rabbitmq: the seed of the random topologies")

// routedByRabbitMQ is the digest of RabbitMQ 3.10.8's deliveries and returns with seed 0.
// A run with -rabbitmq shows line by line how the two brokers differ.
const routedByRabbitMQ = "e9289f87097e8245"

const topologies, messagesEach = 40, 50

// The parts share one broker, because RabbitMQ takes many seconds to start.
func TestExchangesRouteAsInRabbitMQ(t *testing.T) {
	a := start(t)
	t.Run("random topologies", func(t *testing.T) { checkRandomTopologies(t, asked{t, a.url, a.amqp}) })
	t.Run("types of plugins", func(t *testing.T) { checkExchangeTypes(t, asked{t, a.url, a.amqp}) })
}

func checkRandomTopologies(t *testing.T, a asked) {
	got := playTopologies(a)
	if *onRabbitMQ {
		ours := playTopologies(startMirrorMQ(t))
		reportMissing(t, "only RabbitMQ", got, ours)
		reportMissing(t, "only MirrorMQ", ours, got)
	}
	all := strings.Join(got, "\n")
	t.Logf("%d messages: %d deliveries and returns, %d of them dead letters", topologies*messagesEach, len(got), strings.Count(all, "died"))
	if onRabbitMQ4() {
		return // The digest depends on a dead letter's CC header and keys.
	}
	if digest := fmt.Sprintf("%.8x", sha256.Sum256([]byte(all))); *routingSeed == 0 && digest != routedByRabbitMQ {
		t.Errorf("the deliveries have the digest %s, want %s; run with -rabbitmq to see the differences", digest, routedByRabbitMQ)
	}
}

// reportMissing fails the test if the first list has lines that the second list lacks. Both lists are
// sorted.
func reportMissing(t *testing.T, label string, lines, others []string) {
	t.Helper()
	var missing []string
	for _, line := range lines {
		at, found := slices.BinarySearch(others, line)
		if found {
			others = others[at+1:]
		} else {
			missing = append(missing, line)
		}
	}
	if len(missing) > 0 {
		t.Errorf(systemtest.BrokenPromise+"%s made %d of the deliveries, want both brokers to make the same deliveries. The first of them:\n%s", label, len(missing), strings.Join(missing[:min(len(missing), 10)], "\n"))
	}
}

// playTopologies declares random topologies and publishes through them. It returns a sorted list with
// a line for each delivery and each basic.return.
func playTopologies(a asked) (lines []string) {
	conn, err := amqp091.Dial(a.amqp)
	a.must(err)
	defer conn.Close()
	for i := range uint64(topologies) {
		ch, err := conn.Channel()
		a.must(err)
		r := randomTopology{asked: a, ch: ch, number: i, random: rand.New(rand.NewPCG(*routingSeed, i))}
		for layer := range layers {
			r.declareLayer(layer)
		}
		r.publishAll()
		for layer := range layers {
			r.rejectAll(layer)
		}
		lines = append(lines, r.lines...)
	}
	slices.Sort(lines)
	return lines
}

// A topology has layers of exchanges and queues. Bindings stay within a layer, and dead letters
// go to the next layer, so that a message is dead-lettered at most twice.
const layers, perLayer = 3, 4

type randomTopology struct {
	asked
	ch     *amqp091.Channel
	number uint64
	random *rand.Rand
	lines  []string
}

func (r *randomTopology) name(layer, i int) string {
	return fmt.Sprintf("t%d-%d-%d", r.number, layer, i)
}

// anyName returns the name of an exchange, which is also the name of a queue.
func (r *randomTopology) anyName(layer int) string { return r.name(layer, r.random.IntN(perLayer)) }

func (r *randomTopology) pick(list ...string) string { return list[r.random.IntN(len(list))] }

func (r *randomTopology) key() string {
	return r.pick("", "a", "b", "c", "a.b", "b.c", "a.b.c", r.name(0, 0))
}

func (r *randomTopology) declareLayer(layer int) {
	for i := range perLayer {
		ofExchange, ofQueue := amqp091.Table{}, amqp091.Table{}
		if r.random.IntN(3) == 0 {
			ofExchange["alternate-exchange"] = r.anyName(layer)
		}
		if layer+1 < layers {
			ofQueue["x-dead-letter-exchange"] = r.anyName(layer + 1)
			if r.random.IntN(4) == 0 {
				ofQueue["x-dead-letter-routing-key"] = r.key()
			}
		}
		kind := r.pick("direct", "direct", "direct", "topic", "topic", "topic", "fanout", "headers")
		r.must(r.ch.ExchangeDeclare(r.name(layer, i), kind, true, false, false, false, ofExchange))
		_, err := r.ch.QueueDeclare(r.name(layer, i), true, false, false, false, ofQueue)
		r.must(err)
	}
	for range 4 * perLayer {
		bind := r.ch.QueueBind
		if r.random.IntN(2) == 0 {
			bind = r.ch.ExchangeBind
		}
		pattern := r.pick(r.key(), r.key(), r.key(), r.pick("*", "a.*", "#.c", "*.b.#"))
		r.must(bind(r.anyName(layer), pattern, r.anyName(layer), false, amqp091.Table{"colour": r.pick("red", "blue")}))
	}
}

func (r *randomTopology) publishAll() {
	r.must(r.ch.Confirm(false))
	returns := r.ch.NotifyReturn(make(chan amqp091.Return, messagesEach))
	confirms := r.ch.NotifyPublish(make(chan amqp091.Confirmation, messagesEach))
	for i := range messagesEach {
		headers := amqp091.Table{"colour": r.pick("red", "blue")}
		for _, name := range []string{"CC", "BCC"} {
			if n := r.random.IntN(3); n > 0 {
				headers[name] = []any{r.key(), r.key()}[:n]
			}
		}
		exchange := r.anyName(0)
		if i%10 == 0 {
			exchange = ""
		}
		r.must(r.ch.Publish(exchange, r.key(), true, false, amqp091.Publishing{Headers: headers, Body: fmt.Appendf(nil, "t%d m%d", r.number, i)}))
	}
	for range messagesEach {
		if c := <-confirms; !c.Ack {
			r.Fatalf("publish %d was refused, want it confirmed", c.DeliveryTag)
		}
	}
	for range len(returns) {
		m := <-returns
		r.note(m.Body, "returned", m.RoutingKey, m.Headers)
	}
}

// rejectAll empties the queues of a layer, and returns when their dead letters have arrived.
func (r *randomTopology) rejectAll(layer int) {
	for i := range perLayer {
		queue := r.name(layer, i)
		for {
			d, ok, err := r.ch.Get(queue, false)
			r.must(err)
			if !ok {
				break
			}
			r.note(d.Body, "in "+queue, d.RoutingKey, d.Headers)
		}
		r.must(r.ch.Nack(0, true, false))
		// Both brokers publish a channel's dead letters before they handle that channel's queue.delete.
		_, err := r.ch.QueueDelete(queue, false, false, false)
		r.must(err)
	}
}

func (r *randomTopology) note(body []byte, place, key string, headers amqp091.Table) {
	if onRabbitMQ4() && headers["x-death"] != nil {
		delete(headers, "CC") // It keeps this header when x-dead-letter-routing-key replaces the keys.
	}
	line := fmt.Sprintf("%s %s, key %q, CC %#v, BCC %#v", body, place, key, headers["CC"], headers["BCC"])
	if deaths, _ := headers["x-death"].([]any); len(deaths) > 0 {
		latest := deaths[0].(amqp091.Table)
		keys := latest["routing-keys"]
		if onRabbitMQ4() {
			keys = []any{} // It lists the keys in another order, and sometimes lists none after a second death.
		}
		line += fmt.Sprintf(", died in %s with the keys %q", latest["queue"], keys)
	}
	r.lines = append(r.lines, line)
}
