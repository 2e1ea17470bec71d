package amqp091clients

import (
	"strings"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Most of these rules are in docs/contributing/behaviours.md.
var topologyScenes = []scene{
	{"missing objects", func(t *tour) {
		missing := t.name()
		t.refuses(amqp.CodeNotFound, &amqp.QueuePurge{})
		t.refuses(amqp.CodeNotFound, &amqp.QueueDeclare{Queue: missing, Passive: true})
		t.refuses(amqp.CodeNotFound, &amqp.ExchangeDeclare{Exchange: missing, Passive: true})
		t.refuses(amqp.CodeNotFound, &amqp.QueueBind{Queue: missing, Exchange: "amq.direct"})
		t.refuses(amqp.CodeNotFound, &amqp.BasicConsume{Queue: missing})
		t.refuses(amqp.CodeNotFound, &amqp.BasicGet{Queue: missing})
		t.refusesPublish(amqp.CodeNotFound, note(missing, "", "a"))
		t.want(ask[amqp.QueueDeleteOk](t, &amqp.QueueDelete{Queue: missing}).MessageCount == 0, "no messages in a missing queue")
		t.call(&amqp.ExchangeDelete{Exchange: missing})
		t.call(&amqp.BasicCancel{ConsumerTag: missing})
	}},
	{"reserved names", func(t *tour) {
		t.call(&amqp.ExchangeDeclare{Exchange: "amq.match", Passive: true})
		t.refuses(amqp.CodeAccessRefused, &amqp.QueueDeclare{Queue: "amq.mine"})
		t.refuses(amqp.CodeAccessRefused, &amqp.ExchangeDeclare{Exchange: "amq.mine", Type: "direct"})
		t.refuses(amqp.CodeAccessRefused, &amqp.ExchangeDelete{Exchange: "amq.direct"})
		t.refuses(amqp.CodeAccessRefused, &amqp.ExchangeBind{Source: "amq.direct"})
		t.refusesPublish(amqp.CodeAccessRefused, note("amq.rabbitmq.trace", "", "a"))
	}},
	{"a second declare of a queue", func(t *tour) {
		q := t.queue(amqp.Table{"x-max-length": int32(5)})
		t.put(q, "a", "b")
		same := amqp.Table{"x-max-length": int64(5), "x-consumer-timeout": "1000"}
		counts := ask[amqp.QueueDeclareOk](t, &amqp.QueueDeclare{Queue: q, Durable: true, Arguments: same})
		t.want(counts.MessageCount == 2, "2 messages, not %d", counts.MessageCount)
		t.refuses(amqp.CodePreconditionFailed, &amqp.QueueDeclare{Queue: q, Durable: true})
		t.refuses(amqp.CodePreconditionFailed, &amqp.QueueDeclare{Queue: t.name(), Arguments: amqp.Table{"x-message-ttl": -1}})
	}},
	{"a second declare of an exchange", func(t *tour) {
		x := t.exchange("direct", nil)
		t.call(&amqp.ExchangeDeclare{Exchange: x, Type: "direct", Durable: true})
		t.refuses(amqp.CodePreconditionFailed, &amqp.ExchangeDeclare{Exchange: x, Type: "topic", Durable: true})
		t.refuses(amqp.CodePreconditionFailed, &amqp.ExchangeDeclare{Exchange: t.name(), Type: "x-delayed-message"})
		t.refuses(amqp.CodePreconditionFailed, &amqp.ExchangeDeclare{Exchange: t.name(), Type: "unknown"})
	}},
	{"two clients make the same requests at once", func(t *tour) {
		x, q := t.name(), t.name()
		pair := []*tour{t, t.enter(t.login)}
		for _, request := range []amqp.Method{
			&amqp.ExchangeDeclare{Exchange: x, Type: "topic", Durable: true},
			&amqp.QueueDeclare{Queue: q, Durable: true},
			&amqp.QueueBind{Queue: q, Exchange: x},
			&amqp.QueueUnbind{Queue: q, Exchange: x},
			&amqp.QueueDelete{Queue: q},
			&amqp.ExchangeDelete{Exchange: x},
		} {
			for _, client := range pair {
				client.send(request)
			}
			for _, client := range pair {
				client.expect(request.ID() + 1)
			}
		}
	}},
	{"purge and delete", func(t *tour) {
		x := t.exchange("direct", nil)
		q := t.boundQueue(x, "k")
		t.put(q, "a", "b", "c")
		t.refuses(amqp.CodePreconditionFailed, &amqp.ExchangeDelete{Exchange: x, IfUnused: true})
		t.refuses(amqp.CodePreconditionFailed, &amqp.QueueDelete{Queue: q, IfEmpty: true})
		t.fetch(q, "a")
		purged := ask[amqp.QueuePurgeOk](t, &amqp.QueuePurge{Queue: q}).MessageCount
		t.want(purged == 2, "2 purged messages, not %d", purged)
		t.call(&amqp.BasicRecover{Requeue: true})
		t.want(t.fetch(q, "a").redelivered, "the redelivered flag")
	}},
	{"requests without answers, and the last queue", func(t *tour) {
		q, x := t.name(), t.name()
		t.send(&amqp.ExchangeDeclare{Exchange: x, Type: "direct", AutoDelete: true, NoWait: true})
		t.send(&amqp.QueueDeclare{Queue: q, Durable: true, NoWait: true})
		t.send(&amqp.QueueBind{Exchange: x, NoWait: true})
		t.post(note(x, q, "a"))
		t.holds("", "a")
		t.send(&amqp.QueueDelete{NoWait: true})
		t.refuses(amqp.CodeNotFound, &amqp.ExchangeDeclare{Exchange: x, Passive: true})
	}},
	{"an exclusive queue", func(t *tour) {
		owner := t.enter(t.login)
		q := owner.exclusiveQueue(nil)
		t.want(strings.HasPrefix(q, "amq.gen-"), "a generated name, not %q", q)
		t.refuses(amqp.CodeResourceLocked, &amqp.BasicConsume{Queue: q})
		t.refuses(amqp.CodeResourceLocked, &amqp.QueueDelete{Queue: q})
		named := t.name()
		owner.call(&amqp.QueueDeclare{Queue: named, Exclusive: true})
		t.refuses(amqp.CodeResourceLocked, &amqp.QueueDeclare{Queue: named, Exclusive: true})
		owner.conn.close()
		t.call(&amqp.QueueDeclare{Queue: named, Exclusive: true})
	}},
	{"an auto-delete queue", func(t *tour) {
		q := t.name()
		t.call(&amqp.QueueDeclare{Queue: q, AutoDelete: true})
		other := t.enter(t.login)
		in := other.listen(amqp.BasicConsume{Queue: q, NoAck: true}, 0)
		t.put(q, "a")
		other.hears(in, "a")
		other.cancel(&in.subscription)
		t.awaitGone(q)
	}},
	{"a queue that expires", func(t *tour) {
		q := t.queue(amqp.Table{"x-expires": 100})
		t.eventually("the expiry", func() bool {
			t.offer(message{key: q, mandatory: true}) // A publish doesn't count as a use.
			return len(t.returned) > 0
		})
	}},
}
