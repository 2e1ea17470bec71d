package beside

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// exchangePlugins provide the exchange types that checkExchangeTypes uses.
var exchangePlugins = []string{
	"rabbitmq_consistent_hash_exchange", "rabbitmq_random_exchange", "rabbitmq_recent_history_exchange", "rabbitmq_sharding",
}

// exchanger is a channel in confirm mode.
type exchanger struct {
	asked
	*amqp091.Channel
}

// checkExchangeTypes follows the READMEs of these plugins in RabbitMQ 3.10. The brokers' hashes differ, so
// it checks only what holds for any hash.
func checkExchangeTypes(t *testing.T, a asked) {
	conn, err := amqp091.Dial(a.amqp)
	a.must(err)
	defer conn.Close()
	open := func(t *testing.T) exchanger {
		x := exchanger{asked: asked{t, a.url, a.amqp}}
		x.Channel, err = conn.Channel()
		x.must(err)
		x.must(x.Confirm(false))
		return x
	}
	t.Run("refusals", func(t *testing.T) { checkRefusals(t, open) })
	t.Run("one queue", func(t *testing.T) { open(t).checkOneQueue() })
	t.Run("history", func(t *testing.T) { open(t).checkHistory() })
	for _, kind := range []string{"x-consistent-hash", "x-modulus-hash", "x-random", "x-recent-history"} {
		a.expect("GET", "overview", "", 200, `"name":"`+kind+`"`)
	}
}

func checkRefusals(t *testing.T, open func(*testing.T) exchanger) {
	for i, c := range []struct {
		kind      string
		arguments amqp091.Table
		key, want string
	}{
		{"x-consistent-hash", amqp091.Table{"hash-header": "h", "hash-property": "message_id"}, "1", "hash-header and hash-property are mutually exclusive"},
		{"x-consistent-hash", amqp091.Table{"hash-property": "type"}, "1", "Unsupported property: type"},
		{"x-consistent-hash", nil, "a", `The binding key must be an integer: <<"a">>`},
		{"x-consistent-hash", nil, "0", "The binding key must be greater than 0"},
		{"x-recent-history", amqp091.Table{"x-recent-history-length": int32(0)}, "", "Invalid argument 0, 'x-recent-history-length' must be a positive integer"},
	} {
		x, name := open(t), fmt.Sprint("refusing-", i)
		err := x.ExchangeDeclare(name, c.kind, true, false, false, false, c.arguments)
		if err == nil {
			_, err = x.QueueDeclare(name, true, false, false, false, nil)
			x.must(err)
			err = x.QueueBind(name, c.key, name, false, nil)
		}
		var refusal *amqp091.Error
		if !errors.As(err, &refusal) || refusal.Code != 406 || !strings.HasPrefix(refusal.Reason, "PRECONDITION_FAILED - "+c.want) {
			t.Errorf("%s with %v and the key %q: got %v, want 406 %s", c.kind, c.arguments, c.key, err, c.want)
		}
	}
}

func (x exchanger) bindNew(queue, key, exchange string) {
	x.Helper()
	_, err := x.QueueDeclare(queue, true, false, false, false, nil)
	x.must(err)
	x.must(x.QueueBind(queue, key, exchange, false, nil))
}

// send publishes n messages, and waits for their confirms.
func (x exchanger) send(exchange string, n int, message func(i int) (key string, p amqp091.Publishing)) {
	x.Helper()
	var confirms []*amqp091.DeferredConfirmation
	for i := range n {
		key, p := message(i)
		confirm, err := x.PublishWithDeferredConfirm(exchange, key, false, false, p)
		x.must(err)
		confirms = append(confirms, confirm)
	}
	for _, confirm := range confirms {
		if !confirm.Wait() {
			x.Fatalf("a publish to %s was not confirmed, want an ack", exchange)
		}
	}
}

// checkOneQueue publishes 60 values twice each. The three queues have equal weights.
func (x exchanger) checkOneQueue() {
	for name, c := range map[string]struct {
		kind      string
		arguments amqp091.Table
		set       func(value int, key *string, p *amqp091.Publishing)
	}{
		"by-key":         {"x-consistent-hash", nil, func(v int, key *string, _ *amqp091.Publishing) { *key = fmt.Sprint(v) }},
		"by-modulus":     {"x-modulus-hash", nil, func(v int, key *string, _ *amqp091.Publishing) { *key = fmt.Sprint(v) }},
		"by-header":      {"x-consistent-hash", amqp091.Table{"hash-header": "h"}, func(v int, _ *string, p *amqp091.Publishing) { p.Headers = amqp091.Table{"h": fmt.Sprint(v)} }},
		"by-message-id":  {"x-consistent-hash", amqp091.Table{"hash-property": "message_id"}, func(v int, _ *string, p *amqp091.Publishing) { p.MessageId = fmt.Sprint(v) }},
		"by-correlation": {"x-consistent-hash", amqp091.Table{"hash-property": "correlation_id"}, func(v int, _ *string, p *amqp091.Publishing) { p.CorrelationId = fmt.Sprint(v) }},
		"by-timestamp":   {"x-consistent-hash", amqp091.Table{"hash-property": "timestamp"}, func(v int, _ *string, p *amqp091.Publishing) { p.Timestamp = time.Unix(int64(v+1), 0) }},
		"by-chance":      {"x-random", nil, func(int, *string, *amqp091.Publishing) {}},
	} {
		x.must(x.ExchangeDeclare(name, c.kind, true, false, false, false, c.arguments))
		queues := []string{name + "-a", name + "-b", name + "-c"}
		for _, queue := range queues {
			x.bindNew(queue, "1", name)
		}
		x.send(name, 120, func(i int) (key string, p amqp091.Publishing) {
			p.Body = fmt.Append(nil, i%60)
			c.set(i%60, &key, &p)
			return key, p
		})
		reached, used := make(map[string][]string), make(map[string]bool)
		for _, queue := range queues {
			for _, body := range x.drain(queue) {
				reached[body], used[queue] = append(reached[body], queue), true
			}
		}
		isSplit := false
		for value := range 60 {
			got := reached[fmt.Sprint(value)]
			if len(got) != 2 {
				x.Fatalf(systemtest.BrokenPromise+"%s: the two messages with the value %d reached %v, want one queue each", name, value, got)
			}
			isSplit = isSplit || got[0] != got[1]
		}
		if isSplit != (c.kind == "x-random") || len(used) != 3 {
			x.Errorf("%s: used the queues %v, and split a value: %v; want all three, and a split only by chance", name, slices.Sorted(maps.Keys(used)), isSplit)
		}
	}
}

func (x exchanger) drain(queue string) (bodies []string) {
	for {
		d, ok, err := x.Get(queue, true)
		x.must(err)
		if !ok {
			return bodies
		}
		bodies = append(bodies, string(d.Body))
	}
}

func (x exchanger) checkHistory() {
	declare := func() {
		x.must(x.ExchangeDeclare("recent", "x-recent-history", true, false, false, false, amqp091.Table{"x-recent-history-length": int32(3)}))
	}
	declare()
	x.send("recent", 6, func(i int) (string, amqp091.Publishing) {
		return fmt.Sprint(i % 2), amqp091.Publishing{Body: fmt.Append(nil, i), Headers: amqp091.Table{"x-recent-history-no-store": i == 4}}
	})
	x.bindNew("late", "any", "recent")
	x.has("late", "2", "3", "5")
	x.bindNew("late", "any", "recent") // The binding is not new.
	x.send("recent", 1, func(int) (string, amqp091.Publishing) { return "1", amqp091.Publishing{Body: []byte("6")} })
	x.has("late", "2", "3", "5", "6")

	x.must(x.ExchangeDeclare("behind", "fanout", true, false, false, false, nil))
	x.bindNew("behind", "", "behind")
	x.must(x.ExchangeBind("behind", "", "recent", false, nil))
	want := []string{"3", "5", "6"}
	if *onRabbitMQ { // RabbitMQ reverses the history if the destination is an exchange.
		slices.Reverse(want)
	}
	x.has("behind", want...)

	x.must(x.ExchangeDelete("recent", false, false))
	declare()
	x.bindNew("later", "", "recent")
	x.send("recent", 1, func(int) (string, amqp091.Publishing) { return "", amqp091.Publishing{Body: []byte("7")} })
	x.has("later", "7")
}
