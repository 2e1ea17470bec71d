package amqp091clients

import (
	"net/http"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// These rules are in docs/messaging/queues.md and its neighbours.
var queueScenes = []scene{
	{"a full queue drops its head", func(t *tour) {
		q, dead := t.queueWithDeadLetters(amqp.Table{"x-max-length": 2})
		t.put(q, "1", "2", "3")
		t.diedOf(t.fetch(dead, "1"), "maxlen")
		t.holds(q, "2", "3")
	}},
	{"a full queue refuses", func(t *tour) {
		q, dead := t.queueWithDeadLetters(amqp.Table{"x-max-length-bytes": 4, "x-overflow": "reject-publish-dlx"})
		acks := t.offer(note("", q, "ab"), note("", q, "cd"), note("", q, "ef"))
		t.want(acks <= 2, "a nack")
		t.wantOrFault(acks == 2, "two confirms")
		t.diedOf(t.fetch(dead, "ef"), "maxlen")
		t.holds(q, "ab", "cd")
	}},
	{"a message expires", func(t *tour) {
		q, dead := t.queueWithDeadLetters(amqp.Table{"x-message-ttl": 60_000})
		t.post(message{key: q, body: []byte("a"), properties: amqp.Properties{Expiration: "20"}})
		t.diedOf(t.fetch(dead, "a"), "expired")
		t.holds(q)
		for _, invalid := range []string{"soon", "-1"} {
			t.refusesPublish(amqp.CodePreconditionFailed, message{key: q, properties: amqp.Properties{Expiration: invalid}})
		}
	}},
	{"a delivery limit", func(t *tour) {
		q, dead := t.queueWithDeadLetters(amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 1})
		t.put(q, "a")
		t.finish(t.fetch(q, "a"), requeued)
		again := t.fetch(q, "a")
		returns, _ := amqp.Integer(again.properties.Headers["x-delivery-count"])
		t.want(again.redelivered && returns == 1, "a flag and the count 1, not %v", again.properties.Headers)
		t.finish(again, requeued)
		t.diedOf(t.fetch(dead, "a"), "delivery_limit")
	}},
	{"a channel's close waits for its dead letters", func(t *tour) {
		q, dead := t.queueWithDeadLetters(amqp.Table{})
		t.put(q, "a")
		t.finish(t.fetch(q, "a"), rejected)
		began := time.Now()
		t.close()
		waited := time.Since(began)
		t.reopen(t.conn)
		t.want(t.count(dead) == 1 || waited >= 10*time.Second, "the dead letter before close-ok")
		t.diedOf(t.fetch(dead, "a"), "rejected")
	}},
	{"priorities", func(t *tour) {
		q := t.queue(stage.Pick(t.Actor, []amqp.Table{{"x-max-priority": 5}, {"x-queue-type": "quorum"}}))
		for _, priority := range []uint8{1, 5, 2} {
			t.post(message{key: q, body: []byte{'0' + priority}, properties: amqp.Properties{Priority: priority}})
		}
		t.holds(q, "5", "2", "1")
	}},
	{"a delay", func(t *tour) {
		q := t.queue(nil)
		began := time.Now()
		t.post(note("", q, "a", "x-delay", 200))
		negated, _ := amqp.Integer(t.fetch(q, "a").properties.Headers["x-delay"])
		t.want(time.Since(began) >= 190*time.Millisecond, "a delay of 200 ms, not %v", time.Since(began))
		t.want(negated == -200, "the header x-delay -200, not %d", negated)
	}},
	{"a delayed retry", func(t *tour) {
		q := t.queue(amqp.Table{"x-delayed-retry-type": "all", "x-delayed-retry-min": 200})
		t.put(q, "a")
		t.finish(t.fetch(q, "a"), requeued)
		began := time.Now()
		returns, _ := amqp.Integer(t.fetch(q, "a").properties.Headers["x-acquired-count"])
		t.want(time.Since(began) >= 190*time.Millisecond, "a pause of 200 ms, not %v", time.Since(began))
		t.want(returns == 1, "x-acquired-count 1, not %d", returns)
	}},
	{"a key is free after its ack", func(t *tour) {
		const key = "x-deduplication-header"
		q := t.queue(amqp.Table{"x-message-deduplication": true})
		t.post(note("", q, "1", key, "k"), note("", q, "2", key, "k"))
		t.finish(t.fetch(q, "1"), acked)
		t.post(note("", q, "3", key, "k"))
		t.holds(q, "3")
	}},
	{"the rules of idempotent producers", func(t *tour) {
		q, name := t.queue(nil), t.name()
		numbered := func(body string, n int) message {
			return note("", q, body, "x-producer", name, "x-producer-sequence", n)
		}
		t.post(numbered("1", 1), numbered("again", 1))
		t.post(numbered("2", 10_000)) // A new leader may nack an unconfirmed number that is so far behind.
		t.want(t.offer(numbered("too old", 2)) == 0, "a nack for an old number")
		t.transact()
		t.publish(numbered("in a transaction", 10_000), nil)
		t.call(&amqp.TxCommit{})
		t.holds(q, "1", "2")
		t.reopen(t.conn)
		t.refusesPublish(amqp.CodePreconditionFailed, note("", q, "a", "x-producer", name))
	}},
	{"ack quorums", func(t *tour) {
		q := t.queue(amqp.Table{"x-ack-quorum": "leader"})
		t.post(note("", q, "a", "x-ack-quorum", "majority"))
		t.holds(q, "a")
		t.refusesPublish(amqp.CodePreconditionFailed, note("", q, "a", "x-ack-quorum", "most"))
	}},
	{"a policy", func(t *tour) {
		q := t.queue(nil)
		t.put(q, "1", "2")
		t.setPolicy(q, stage.Object{"max-length": 1})
		t.eventually("the policy's limit", func() bool { return t.count(q) == 1 })
		t.api(http.MethodDelete, "policies/"+tourVhost+"/"+q, nil, nil)
		t.holds(q, "2")
	}},
	{"empty and large bodies", func(t *tour) {
		q := t.queue(nil)
		large := strings.Repeat("large", 60<<10)
		t.put(q, "", large)
		t.holds(q, "", large)
	}},
	{"publishes without confirms", func(t *tour) {
		q := t.queue(nil)
		t.channel = t.conn.open()
		t.publish(note("", t.name(), "unroutable"), nil)
		t.publish(note("", q, "a"), nil)
		t.want(t.count(q) == 1, "a count that includes the channel's publish")
		t.check(t.get(q, true), "a")
		t.holds(q)
	}},
}

func (t *tour) queueWithDeadLetters(arguments amqp.Table) (queue, dead string) {
	dead = t.queue(nil)
	arguments["x-dead-letter-exchange"] = ""
	arguments["x-dead-letter-routing-key"] = dead
	return t.queue(arguments), dead
}

func (t *tour) diedOf(d *delivery, reason string) {
	headers := d.properties.Headers
	t.want(headers["x-first-death-reason"] == reason && headers["x-death"] != nil, "a death of %s, not %v", reason, headers)
}

// setPolicy sets a policy for one queue. It has the queue's name.
func (t *tour) setPolicy(queue string, definition stage.Object) {
	t.api(http.MethodPut, "policies/"+tourVhost+"/"+queue, stage.Object{"pattern": "^" + queue + "$", "definition": definition}, nil)
}
