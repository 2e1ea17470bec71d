package amqp091clients

import (
	"strconv"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// These rules are in docs/messaging/exchanges.md.
var routingScenes = []scene{
	{"topics, and an unbind", func(t *tour) {
		x := t.exchange("topic", nil)
		one, all := t.boundQueue(x, "a.*"), t.boundQueue(x, "#")
		t.post(note(x, "a.b", "1"), note(x, "a.b.c", "2"))
		t.call(&amqp.QueueUnbind{Queue: one, Exchange: x, RoutingKey: "a.*"})
		t.post(note(x, "a.b", "3"))
		t.holds(one, "1")
		t.holds(all, "1", "2", "3")
	}},
	{"headers", func(t *tour) {
		x, q := t.exchange("headers", nil), t.queue(nil)
		t.call(&amqp.QueueBind{Queue: q, Exchange: x, Arguments: amqp.Table{"x-match": "all", "a": "1", "b": "2"}})
		t.post(note(x, "", "one", "a", "1"), note(x, "", "both", "a", "1", "b", "2"))
		t.holds(q, "both")
		t.refuses(amqp.CodePreconditionFailed, &amqp.QueueBind{Queue: q, Exchange: x, Arguments: amqp.Table{"x-match": "some"}})
	}},
	{"an exchange behind an exchange, and an alternate one", func(t *tour) {
		alternate, inner := t.exchange("fanout", nil), t.exchange("fanout", nil)
		outer := t.exchange("direct", amqp.Table{"alternate-exchange": alternate})
		rest, q := t.boundQueue(alternate, ""), t.boundQueue(inner, "")
		t.call(&amqp.ExchangeBind{Source: outer, Destination: inner, RoutingKey: "k"})
		t.post(note(outer, "k", "1"), note(outer, "other", "2"))
		t.call(&amqp.ExchangeUnbind{Source: outer, Destination: inner, RoutingKey: "k"})
		t.post(note(outer, "k", "3"))
		t.holds(q, "1")
		t.holds(rest, "2", "3")
	}},
	{"CC and BCC", func(t *tour) {
		first, copied, hidden := t.queue(nil), t.queue(nil), t.queue(nil)
		t.post(note("", first, "a", "CC", []any{copied, first}, "BCC", []any{hidden}))
		t.holds(first, "a")
		t.holds(copied, "a")
		headers := t.fetch(hidden, "a").properties.Headers
		t.want(headers["BCC"] == nil && headers["CC"] != nil, "CC without BCC, not %v", headers)
		t.refusesPublish(amqp.CodePreconditionFailed, note("", first, "a", "CC", "no list"))
	}},
	{"exchanges that choose one queue", func(t *tour) {
		kind := stage.Pick(t.Actor, []string{"x-consistent-hash", "x-modulus-hash", "x-random", "x-local-random"})
		key := ""
		if kind == "x-consistent-hash" {
			key = "1"
		}
		x := t.exchange(kind, nil)
		first, second := t.boundQueue(x, key), t.boundQueue(x, key)
		const messages = 6
		for i := range messages {
			t.post(note(x, strconv.Itoa(i), "a"))
		}
		stored := t.count(first) + t.count(second)
		t.want(stored == messages, "%d messages behind %s, not %d", messages, kind, stored)
	}},
	{"a recent history", func(t *tour) {
		arguments := amqp.Table{"x-recent-history-length": 2}
		x := t.exchange("x-recent-history", arguments)
		t.call(&amqp.ExchangeDeclare{Exchange: x, Type: "x-recent-history", Durable: true, Arguments: arguments})
		t.post(note(x, "", "1"), note(x, "", "2"), note(x, "", "3"), note(x, "", "4", "x-recent-history-no-store", true))
		t.holds(t.boundQueue(x, ""), "2", "3")
	}},
	{"an exchange that drops duplicates", func(t *tour) {
		const key = "x-deduplication-header"
		x := t.exchange("x-message-deduplication", amqp.Table{"x-cache-size": 10})
		q := t.boundQueue(x, "")
		t.post(note(x, "", "1", key, "a"), note(x, "", "2", key, "a"), note(x, "", "3", key, "b"))
		t.holds(q, "1", "3")
	}},
	{"a return in a transaction", func(t *tour) {
		t.transact()
		t.publish(message{key: t.name(), mandatory: true, body: []byte("a")}, nil)
		t.call(&amqp.BasicQos{})
		t.want(len(t.returned) == 0, "no return before the commit")
		t.call(&amqp.TxCommit{})
		t.excuseIfPartitioned()
		t.want(len(t.returned) == 1 && t.returned[0].method.(*amqp.BasicReturn).ReplyCode == amqp.CodeNoRoute, "one return with 312")
	}},
	{"a commit fails only for the queue of a mandatory message", func(t *tour) {
		durable, memory := t.queue(nil), t.exclusiveQueue(nil)
		t.transact()
		t.publish(message{key: durable, mandatory: true}, nil)
		t.publish(message{key: memory}, nil)
		t.call(&amqp.QueueDelete{Queue: memory})
		t.call(&amqp.TxCommit{})
		t.publish(message{key: durable, mandatory: true}, nil)
		t.call(&amqp.QueueDelete{Queue: durable})
		t.refuses(amqp.CodePreconditionFailed, &amqp.TxCommit{})
	}},
	{"direct reply-to", func(t *tour) {
		const pseudoQueue = "amq.rabbitmq.reply-to"
		requests := t.queue(nil)
		request := message{key: requests, body: []byte("question"), properties: amqp.Properties{ReplyTo: pseudoQueue}}
		t.refusesPublish(amqp.CodePreconditionFailed, request)
		t.refuses(amqp.CodePreconditionFailed, &amqp.BasicConsume{Queue: pseudoQueue})
		answers := t.listen(amqp.BasicConsume{Queue: pseudoQueue, NoAck: true}, 0)
		t.post(request)
		responder := t.enter(t.login)
		address := responder.fetch(requests, "question").properties.ReplyTo
		responder.call(&amqp.QueueDeclare{Queue: address, Passive: true})
		responder.put(address, "answer")
		t.hears(answers, "answer")
		t.refuses(amqp.CodePreconditionFailed, &amqp.BasicConsume{Queue: pseudoQueue, NoAck: true})
		responder.awaitGone(address)
	}},
}
