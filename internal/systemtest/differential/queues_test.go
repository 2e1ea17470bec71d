package differential

import (
	"maps"
	"strings"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// pauseQueue has no consumers. Its messages expire at once, and die into the first queue.
const pauseQueue = "pause"

var (
	workQueues  = []string{"a", "b", "c"}
	exchanges   = []string{"direct", "topic", "fanout", "headers"} // Each is named after its type.
	routingKeys = []string{"red", "blue", "red.big", "blue.small", ""}
)

type queue struct{ amqp.QueueDeclare }

func (q *queue) kind() string {
	if q.isQuorum() {
		return "quorum"
	}
	return "classic"
}

func (q *queue) hasSingleActiveConsumer() bool {
	return q.Arguments["x-single-active-consumer"] == true
}

func (q *queue) isQuorum() bool { return q.Arguments["x-queue-type"] == "quorum" }

// declareAll declares the exchanges and the queues. Each work queue has its own queue for dead letters,
// because the dead letters of two queues would arrive in any order.
func (s *script) declareAll() {
	for _, name := range exchanges {
		s.call(administrator, &amqp.ExchangeDeclare{Exchange: name, Type: name, Durable: true})
	}
	for _, name := range workQueues {
		s.add(s.drawQueue(name))
		back := deadLetteringTo(pick(s, s.asTarget(name), pauseQueue, "nowhere"))
		s.add(&queue{amqp.QueueDeclare{Queue: name + ".dead", Durable: true, Arguments: back}})
		s.call(administrator, &amqp.ExchangeDeclare{Exchange: name + ".dlx", Type: "fanout", Durable: true})
		s.call(administrator, &amqp.QueueBind{Queue: name + ".dead", Exchange: name + ".dlx"})
	}
	expiring := deadLetteringTo(s.asTarget(workQueues[0]))
	expiring["x-message-ttl"] = int32(1)
	s.add(&queue{amqp.QueueDeclare{Queue: pauseQueue, Durable: true, Arguments: expiring}})
	for range 6 {
		s.bind()
	}
	s.settle()
}

func (s *script) add(q *queue) {
	s.queues[q.Queue] = q
	s.call(administrator, &q.QueueDeclare)
}

// asTarget returns the routing key for dead letters to a work queue. It leads nowhere if the queue may refuse them,
// because RabbitMQ would drop those that MirrorMQ keeps.
func (s *script) asTarget(name string) string {
	if arguments := s.queues[name].Arguments; arguments["x-max-length"] != nil && arguments["x-overflow"] == "reject-publish" {
		return "nowhere"
	}
	return name
}

func deadLetteringTo(name string) amqp.Table {
	return amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": name}
}

func (s *script) drawQueue(name string) *queue {
	arguments := pick(s, amqp.Table{}, deadLetteringTo(name+".dead"), amqp.Table{"x-dead-letter-exchange": name + ".dlx"})
	q := &queue{amqp.QueueDeclare{Queue: name, Durable: true, Arguments: arguments}}
	if s.oneIn(4) {
		arguments["x-message-ttl"] = int32(3_600_000)
	}
	if s.oneIn(5) {
		arguments["x-single-active-consumer"] = true
	}
	if s.oneIn(4) {
		arguments["x-max-length"] = int32(3)
	}
	if s.oneIn(4) {
		arguments["x-queue-type"] = "quorum"
		arguments["x-delivery-limit"] = pick[int32](s, 1, 1000)
		return q
	}
	q.Durable, q.Exclusive, q.AutoDelete = !s.oneIn(4), s.oneIn(8), s.oneIn(8)
	if s.oneIn(3) {
		arguments["x-overflow"] = pick(s, "drop-head", "reject-publish", "reject-publish-dlx")
	}
	if s.oneIn(4) {
		arguments["x-max-priority"] = int32(3)
	}
	return q
}

// declare declares a work queue again, which brings a deleted one back. Sometimes a property differs.
func (s *script) declare() {
	if s.inAlarm {
		return
	}
	again := s.queues[pick(s, workQueues...)].QueueDeclare
	again.Arguments = maps.Clone(again.Arguments)
	if s.theirs.count(again.Queue) != nil {
		pick(s,
			func() {},
			func() { again.Passive = true },
			func() { again.Durable = !again.Durable },
			func() { again.AutoDelete = !again.AutoDelete },
			func() { again.Arguments["x-max-length"] = int32(7) },
			func() { again.Arguments["x-dead-letter-exchange"] = "other" },
			func() { again.Arguments["x-unknown"] = "ignored" },
		)()
	}
	s.call(administrator, &again)
}

func (s *script) drawBinding() amqp.QueueBind {
	b := amqp.QueueBind{Queue: pick(s, workQueues...), Exchange: pick(s, exchanges...)}
	switch b.Exchange {
	case "direct":
		b.RoutingKey = pick(s, routingKeys...)
	case "topic":
		b.RoutingKey = pick(s, "#", "red.#", "*.small", "*")
	case "headers":
		b.Arguments = amqp.Table{"x-match": pick(s, "all", "any"), "colour": "red", "size": int32(1)}
	}
	return b
}

func (s *script) bind() {
	if s.inAlarm {
		return
	}
	b := s.drawBinding()
	s.call(administrator, &b)
}

func (s *script) unbind() {
	b := s.drawBinding()
	s.call(administrator, &amqp.QueueUnbind{Queue: b.Queue, Exchange: b.Exchange, RoutingKey: b.RoutingKey, Arguments: b.Arguments})
}

func (s *script) purge() { s.call(administrator, &amqp.QueuePurge{Queue: s.anyQueue().Queue}) }

func (s *script) deleteQueue() {
	q := s.queues[pick(s, workQueues...)]
	conditions := !q.isQuorum() // RabbitMQ closes the connection if a quorum queue's deletion has one.
	ifUnused, ifEmpty := conditions && s.oneIn(3), conditions && s.oneIn(3)
	s.call(administrator, &amqp.QueueDelete{Queue: q.Queue, IfUnused: ifUnused, IfEmpty: ifEmpty && !s.hasUnacked(q)})
}

// makeMistake sends a request that closes its channel.
func (s *script) makeMistake() {
	if s.inAlarm { // Most mistakes are declares or binds.
		return
	}
	s.call(administrator, pick[amqp.Method](s,
		&amqp.QueueDeclare{Queue: "missing", Passive: true},
		&amqp.QueueDeclare{Queue: "amq.reserved", Durable: true},
		&amqp.QueueDeclare{Queue: "wrong", Durable: true, Arguments: amqp.Table{"x-message-ttl": int32(-1)}},
		&amqp.QueueDeclare{Queue: "wrong", Durable: true, Arguments: amqp.Table{"x-max-length": "many"}},
		&amqp.QueueDeclare{Queue: "wrong", Durable: true, Arguments: amqp.Table{"x-dead-letter-routing-key": "alone"}},
		&amqp.QueueDeclare{Queue: "wrong", Arguments: amqp.Table{"x-queue-type": "quorum"}},
		&amqp.QueueBind{Queue: "a.dead", Exchange: "missing"},
		&amqp.QueueBind{Queue: "missing", Exchange: "topic"},
		&amqp.QueueBind{Queue: "a.dead", Exchange: ""},
		&amqp.ExchangeDeclare{Exchange: "topic", Type: "direct", Durable: true},
		&amqp.ExchangeDeclare{Exchange: "topic", Type: "topic"},
		&amqp.ExchangeDeclare{Exchange: strings.Repeat("long", 60), Passive: true},
		&amqp.ExchangeDelete{Exchange: "amq.topic"},
		&amqp.ExchangeDelete{Exchange: "a.dlx", IfUnused: true},
		&amqp.BasicGet{Queue: "missing"},
		&amqp.BasicConsume{Queue: "missing"},
		&amqp.BasicAck{DeliveryTag: 7},
		&amqp.TxCommit{},
	))
}
