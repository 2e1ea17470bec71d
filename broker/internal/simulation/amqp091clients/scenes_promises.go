package amqp091clients

import "github.com/mirrormq/mirrormq/internal/wire/amqp"

// A queue in memory has a group of its own, which answers before any disk. So an answer that follows only
// the first group hides the refusal of a durable queue.
var promiseScenes = []scene{
	{"a confirm waits for every group", func(t *tour) {
		x, memory := t.fanOutToAFullQueue()
		t.want(t.offer(note(x, "", "a")) == 0, "a nack, because one queue is full")
		t.wantOrFault(t.count(memory) == 1, "the nacked message in the queue that has accepted it")
	}},
	{"a commit waits for every group", func(t *tour) {
		x, _ := t.fanOutToAFullQueue()
		t.transact()
		t.publish(note(x, "", "a"), nil)
		t.refuses(amqp.CodePreconditionFailed, &amqp.TxCommit{})
	}},
}

func (t *tour) fanOutToAFullQueue() (exchange, memory string) {
	exchange = t.exchange("fanout", nil)
	full := t.queue(amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	t.put(full, "first")
	memory = t.exclusiveQueue(nil)
	t.call(&amqp.QueueBind{Queue: memory, Exchange: exchange})
	t.call(&amqp.QueueBind{Queue: full, Exchange: exchange})
	return exchange, memory
}
