package upgrade

import (
	"fmt"
	"slices"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// This file writes and checks the features of queues and exchanges that format level 3 has added.

// century is a delay in milliseconds that outlasts every clock of the reader.
const century = 100 * 365 * 24 * longTTL

// declareExchange declares a durable exchange, and binds each queue with the key "1".
func (w *writer) declareExchange(name, kind string, a arguments, to ...*queue) {
	w.t.Helper()
	ch := w.channel("/")
	must(w.t, ch.ExchangeDeclare(name, kind, true, false, false, false, a.table()))
	w.manifest.Exchanges = append(w.manifest.Exchanges, exchange{Vhost: "/", Name: name, Kind: kind, Arguments: a})
	for _, q := range to {
		must(w.t, ch.QueueBind(q.name, "1", name, false, nil))
	}
}

// delays fills a queue with delayed messages, and another queue with a message that pauses before a
// retry. The messages are due after ms milliseconds, except for one that waits for a century.
func (w *writer) delays(name string, ms int) (delayed, retried *queue) {
	delayed = w.declare("/", name+".delayed", arguments{}, nil)
	w.declareExchange(delayed.name, "x-delayed-message", arguments{"x-delayed-type": "direct"}, delayed)
	for i, delay := range []int64{century, int64(ms), int64(ms)} {
		p := amqp091.Publishing{Headers: amqp091.Table{"x-delay": delay}, Body: fmt.Appendf(nil, "delayed %d", i)}
		w.send("/", delayed.name, "1", p)
		p.Headers["x-delay"] = int32(-ms) // The broker negates the delay, and uses 32 bits if they suffice.
		delayed.delay(&stored{Publishing: p, exchange: delayed.name, key: "1"}, time.Now().Add(time.Duration(delay)*time.Millisecond))
	}

	retried = w.declare("/", name+".retried", arguments{
		"x-delayed-retry-type": "returned", "x-delayed-retry-min": ms, "x-delayed-retry-max": 10 * ms, "x-delayed-retry-multiplier": 2,
	}, nil)
	w.publishSome(retried, 1)
	w.giveBack(retried, 1)
	paused := retried.messages[0]
	paused.redelivered, paused.acquired, retried.messages = true, 1, nil
	retried.delay(paused, time.Now().Add(time.Duration(ms)*time.Millisecond))
	wait.For(w.t, "the pause of a retry", func() bool { // The broker does not answer a nack.
		var q struct {
			Delayed int `json:"messages_delayed"`
		}
		call(w.t, "GET", w.http(w.running[0]), "/api/queues/%2F/"+retried.name, nil, &q)
		return q.Delayed == 1
	})
	return delayed, retried
}

// pause checks that a nack makes a queue's only message pause.
func (r *reader) pause(q *queueState) {
	r.t.Helper()
	must(r.t, get(r.t, r.channel(0, q.Vhost), q.Name).Nack(false, true))
	q.Messages, q.Delayed = nil, q.Delayed+1
}

// purgeDelayed counts the messages that are not due yet, which only a purge reveals to a client.
func (r *reader) purgeDelayed() {
	r.t.Helper()
	for _, q := range r.queues {
		if q.Delayed == 0 {
			continue
		}
		if n, err := r.channel(0, q.Vhost).QueuePurge(q.Name, false); err != nil || n != len(q.Messages)+q.Delayed {
			r.t.Errorf(systemtest.BrokenPromise+"the purge of %s removed %d messages (error: %v), want %d ready and %d delayed ones",
				q.Name, n, err, len(q.Messages), q.Delayed)
		}
	}
}

// keys leaves a deduplication key in each place that can hold one: a waiting message, a queue's
// window, and an exchange's window. Its routes make the reader publish that key, and a new one.
func (w *writer) keys(life string) {
	const on = "x-message-deduplication"
	waiting := w.declare("/", life+".keys.waiting", arguments{on: true}, nil)
	window := w.declare("/", life+".keys.window", arguments{on: true, "x-cache-size": 10, "x-deduplication-header": "id"}, nil)
	behind := w.declare("/", life+".keys.exchange", arguments{}, nil)
	w.declareExchange(behind.name, on, arguments{"x-cache-ttl": longTTL}, behind)
	for _, q := range []*queue{waiting, window, behind} {
		keyed := func(key string, to ...string) route {
			r := route{Vhost: "/", Key: q.name, Headers: map[string]string{"x-deduplication-header": key, "id": key}, To: to}
			if q == behind {
				r.Exchange = q.name
			}
			return r
		}
		seen := keyed("seen")
		w.publish(seen.Exchange, seen.Key, seen.probe(), q)
		if q != waiting {
			w.ack(q, 1)
		}
		w.manifest.Routes = append(w.manifest.Routes, seen, keyed("new", q.name))
	}
	w.move(window)
}

// orderKeys fills a queue in which the first two messages have the same key.
func (w *writer) orderKeys(name string) {
	q := w.declare("/", name, arguments{"x-group-header": "customer"}, nil)
	for i, key := range []any{"17", int32(17), "other"} {
		w.publish("", q.name, amqp091.Publishing{Headers: amqp091.Table{"customer": key}, Body: fmt.Appendf(nil, "ordered %d", i)}, q)
	}
}

// holdKey takes the first message of writer.orderKeys. Another channel must then skip the second one.
func (r *reader) holdKey(q *queueState) {
	r.t.Helper()
	first, second := r.channel(0, q.Vhost), r.channel(len(r.amqp)-1, q.Vhost)
	get(r.t, first, q.Name)
	if got, want := string(get(r.t, second, q.Name).Body), q.Messages[2].Body; got != want {
		r.t.Errorf(systemtest.BrokenPromise+"queue %s delivered %q while another channel holds the first key, want %q", q.Name, got, want)
	}
}

// history publishes one message more than an exchange's recent history keeps.
func (w *writer) history(name string) {
	w.declareExchange(name, "x-recent-history", arguments{"x-recent-history-length": 2})
	kept := &queue{vhost: "/", name: name, arguments: arguments{}, policyLength: 2}
	for i := range 3 {
		w.publish(name, "news", amqp091.Publishing{Body: fmt.Appendf(nil, "recent %d", i)}, kept)
	}
	w.manifest.Histories = append(w.manifest.Histories, queueState{Vhost: "/", Name: name, Messages: kept.state(false).Messages})
}

// subscribe binds a new queue to each exchange with a recent history, and expects the history in it.
func (r *reader) subscribe() {
	r.t.Helper()
	for _, q := range r.manifest.Histories {
		ch := r.channel(0, q.Vhost)
		_, err := ch.QueueDeclare(q.Name, true, false, false, false, nil)
		must(r.t, err)
		must(r.t, ch.QueueBind(q.Name, "", q.Name, false, nil))
		q.Messages = slices.Clone(q.Messages)
		r.read(0, &q)
	}
}

// hashes records the queues that the release's exchanges choose for some keys. Later releases must
// choose the same queues, or they would break the order of a key.
func (w *writer) hashes(life string) {
	name := life + ".hashed"
	all := []*queue{w.declare("/", name+".a", arguments{}, nil), w.declare("/", name+".b", arguments{}, nil)}
	w.declareExchange(name+".consistent", "x-consistent-hash", arguments{"hash-header": "customer"}, all...)
	must(w.t, w.channel("/").QueueBind(all[1].name, "2", name+".consistent", false, nil)) // The key is a weight.
	w.declareExchange(name+".modulus", "x-modulus-hash", arguments{}, all...)
	w.declareExchange(name+".random", "x-random", arguments{}, all[0])
	for kind, keys := range map[string]int{"consistent": 8, "modulus": 8, "random": 1} {
		for i := range keys {
			r := route{Vhost: "/", Exchange: name + "." + kind, Key: fmt.Sprint(i), Headers: map[string]string{"customer": fmt.Sprint(-i)}}
			w.send(r.Vhost, r.Exchange, r.Key, r.probe())
			wait.For(w.t, "a hashed message", func() bool {
				for _, q := range all {
					if n, err := w.channel("/").QueuePurge(q.name, false); err == nil && n > 0 {
						r.To = append(r.To, q.name)
					}
				}
				return r.To != nil
			})
			w.manifest.Routes = append(w.manifest.Routes, r)
		}
	}
}
