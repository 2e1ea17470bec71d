package amqp091clients

import (
	"net/http"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

var consumerScenes = []scene{
	{"an exclusive consumer, and a tag in use", func(t *tour) {
		q := t.queue(nil)
		in := t.listen(amqp.BasicConsume{Queue: q, Exclusive: true}, 1)
		other := t.enter(t.login)
		other.refuses(amqp.CodeAccessRefused, &amqp.BasicConsume{Queue: q})
		other.refuses(amqp.CodePreconditionFailed, &amqp.QueueDelete{Queue: q, IfUnused: true})
		t.refuses(amqp.CodeNotAllowed, &in.request)
	}},
	{"a deleted queue cancels its consumers", func(t *tour) {
		q := t.queue(nil)
		in := t.listen(amqp.BasicConsume{Queue: q}, 1)
		t.put(q, "a", "b")
		held := t.hears(in, "a")
		deleter := stage.Pick(t.Actor, []*tour{t, t.enter(t.login)})
		deleter.call(&amqp.QueueDelete{Queue: q})
		t.eventually("basic.cancel", func() bool { return in.ended })
		t.finish(held, acked)
	}},
	{"a single active consumer", func(t *tour) {
		q := t.queue(amqp.Table{"x-single-active-consumer": true})
		first := t.listen(amqp.BasicConsume{Queue: q}, 5)
		second := t.listen(amqp.BasicConsume{Queue: q, Arguments: amqp.Table{"x-priority": 9}}, 5)
		t.put(q, "1", "2")
		t.finish(t.hears(first, "1"), acked)
		t.finish(t.hears(first, "2"), acked)
		t.cancel(&first.subscription)
		t.put(q, "3")
		t.hears(second, "3")
	}},
	{"the priorities of consumers", func(t *tour) {
		q := t.queue(nil)
		low := t.listen(amqp.BasicConsume{Queue: q}, 1)
		high := t.listen(amqp.BasicConsume{Queue: q, Arguments: amqp.Table{"x-priority": 1, "padding": string(make([]byte, 2<<10))}}, 1)
		t.put(q, "1", "2")
		t.hears(high, "1")
		t.hears(low, "2")
	}},
	{"order by key", func(t *tour) {
		q := t.queue(amqp.Table{"x-group-header": "key"})
		t.post(note("", q, "a1", "key", "a"), note("", q, "a2", "key", "a"), note("", q, "b1", "key", "b"))
		t.hears(t.listen(amqp.BasicConsume{Queue: q}, 1), "a1")
		other := t.enter(t.login)
		other.hears(other.listen(amqp.BasicConsume{Queue: q}, 1), "b1")
	}},
	{"a consumer times out", func(t *tour) {
		q := t.queue(nil)
		began := time.Now()
		in := t.listen(amqp.BasicConsume{Queue: q, Arguments: amqp.Table{"x-consumer-timeout": 200}}, 5)
		t.put(q, "a")
		late := t.hears(in, "a")
		t.eventually("basic.cancel", func() bool { return in.ended })
		t.want(time.Since(began) >= 190*time.Millisecond, "a timeout of 200 ms, not %v", time.Since(began))
		t.finish(late, acked)
		t.want(t.fetch(q, "a").redelivered, "the redelivered flag")
	}},
	{"a policy's timeout closes the channel of a get", func(t *tour) {
		q := t.queue(nil)
		t.put(q, "a")
		t.fetch(q, "a")
		t.setPolicy(q, stage.Object{"consumer-timeout": 100})
		t.eventually("the channel's end", func() bool { return false })
		t.reopenAfter(amqp.CodePreconditionFailed)
		t.api(http.MethodDelete, "policies/"+tourVhost+"/"+q, nil, nil)
		t.want(t.count(q) == 1, "the message back in its queue")
	}},
	{"a prefetch that two groups share", func(t *tour) {
		durable, memory := t.queue(nil), t.exclusiveQueue(nil)
		t.put(durable, "1")
		t.put(memory, "2")
		t.call(&amqp.BasicQos{PrefetchCount: 1, Global: true})
		t.sharedPrefetch = 1
		first := t.hears(t.listen(amqp.BasicConsume{Queue: durable}, 0), "1")
		second := t.listen(amqp.BasicConsume{Queue: memory}, 0)
		t.conn.rest(0, 50*time.Millisecond)
		t.finish(first, acked)
		t.hears(second, "2")
	}},
	{"tags that are unknown", func(t *tour) {
		q := t.queue(nil)
		t.put(q, "a")
		t.send(&amqp.BasicAck{Multiple: true})
		d := t.fetch(q, "a")
		t.finish(d, acked)
		t.send(&amqp.BasicAck{DeliveryTag: d.tag})
		t.closes(amqp.CodePreconditionFailed)
		t.holds(q)
	}},
	{"a message that returns often", func(t *tour) {
		q := t.queue(amqp.Table{"x-queue-type": "quorum"})
		t.put(q, "first", "second")
		in := t.listen(amqp.BasicConsume{Queue: q}, 1)
		for range 12 {
			t.finish(t.hears(in, "first"), requeued)
		}
		t.hears(in, "first")
		t.send(&amqp.BasicRecoverAsync{Requeue: true})
		t.unsettled = nil
		t.hears(in, "first")
	}},
	{"the lists show a consumer", func(t *tour) {
		q := t.queue(nil)
		in := t.listen(amqp.BasicConsume{Queue: q}, 7)
		t.put(q, "a")
		t.hears(in, "a")
		var consumers []apitypes.Consumer
		t.api(http.MethodGet, "consumers/"+tourVhost, nil, &consumers)
		i := slices.IndexFunc(consumers, func(c apitypes.Consumer) bool { return c.Tag == in.request.ConsumerTag })
		t.want(i >= 0 && consumers[i].Prefetch == 7, "the consumer with its prefetch in %+v", consumers)
		if !t.goesWell() {
			return
		}
		var channels []apitypes.Channel
		t.api(http.MethodGet, "channels", nil, &channels)
		t.want(slices.ContainsFunc(channels, func(ch apitypes.Channel) bool {
			return ch.Name == consumers[i].Channel.Name && ch.Confirm && ch.Unacked == 1
		}), "the consumer's channel in %+v", channels)
	}},
}
