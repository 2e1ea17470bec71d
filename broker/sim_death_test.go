package broker

import (
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// simDead is the name of the queue that dead letters go to.
const simDead = "dead"

// The method "wanted" returns the declaration of the nth queue. If the plan has dead letters, they
// go from the first queue to the last.
func (s *simulation) wanted(n int) topology.Queue {
	q := topology.Queue{Vhost: "/", Name: fmt.Sprintf("q%d", n), Durable: true, Type: "quorum", Arguments: amqp.Table{}}
	if (n == 2 || s.seed%2 == 1) && !s.plan.retries && s.plan.consumerTimeout == 0 {
		q.Type = "classic" // Only classic queues use the read lease.
	}
	switch {
	case s.plan.rejects > 0 && n == s.plan.queues-1:
		q.Name = simDead
	case n == 0:
		if s.plan.rejects > 0 {
			q.Arguments["x-dead-letter-exchange"], q.Arguments["x-dead-letter-routing-key"] = "", simDead
		}
		if s.plan.ttl > 0 {
			q.Arguments["x-message-ttl"] = s.plan.ttl.Milliseconds()
		}
		if s.plan.length > 0 && s.plan.policies == 0 {
			q.Arguments["x-max-length"] = int64(s.plan.length)
		}
	}
	if s.plan.priorities > 0 && n < 2 {
		q.Arguments["x-max-priority"] = int32(s.plan.priorities)
	}
	if s.plan.keyed {
		q.Arguments["x-group-header"] = "key"
	}
	if s.plan.consumerTimeout > 0 {
		q.Arguments["x-consumer-timeout"] = s.plan.consumerTimeout.Milliseconds()
	}
	s.retrying(q.Arguments)
	if s.plan.single && n == 1 {
		q.Arguments["x-single-active-consumer"] = true
	}
	return q
}

// properties returns a message's properties, which may include a priority if the plan has
// priorities.
func (s *simulation) properties() []byte {
	if s.plan.priorities == 0 || s.chance(3) {
		return []byte{0, 0}
	}
	return []byte{amqp.FlagPriority >> 8, 0, byte(s.random.IntN(s.plan.priorities + 2))}
}

// isDead reports whether the given queue is the one that receives dead letters.
func (s *simulation) isDead(id entry.QueueID) bool {
	return s.plan.rejects > 0 && len(s.queues) == s.plan.queues && id == s.queues[len(s.queues)-1]
}

// The method "published" returns the queues that publishers publish to.
func (s *simulation) published() []entry.QueueID {
	if s.plan.rejects > 0 {
		return s.queues[:len(s.queues)-1]
	}
	return s.queues
}

// reject randomly rejects a message instead of acking it, and reports whether it did.
func (ch *simChannel) reject(d simDelivery) bool {
	s := ch.p.s
	if s.plan.rejects == 0 || d.Queue != s.queues[0] || s.ending || !s.chance(s.plan.rejects) {
		return false
	}
	var record *topology.Queue
	ch.p.broker.metadata.View(func(state *topology.State) { record = state.QueueByID(d.Queue) })
	s.tell("%s rejects %d/%d", ch, d.Queue, d.Message)
	s.model.release(ch, d)
	death := s.model.deaths.of(s.model.held(d).content)
	death.rejections = append(death.rejections, simTurn{fmt.Sprint("the rejections of ", ch.id), s.model.deaths.next()})
	ch.settling++
	d.via.DeadLetter(ch.id, record, []entry.Range{{First: d.Message, Last: d.Message}}, func() { ch.settling-- })
	return true
}

// simDeaths is the model of dead letters.
type simDeaths struct {
	byContent map[string]*simDeath
	events    int            // a counter that orders rejections, deaths (removals from a queue) and dead letters
	reached   map[string]int // by simTurn.order: the event number of the dead letter that arrived last
}

// simDeath records how one message was dead-lettered.
type simDeath struct {
	rejections []simTurn
	turns      []simTurn     // the message's positions in the series of events whose order its dead letter must keep
	letters    []queue.Death // the numbered dead letters that have arrived
	arrived    int           // the event number of its dead letter; 0 before it arrives
}

// simTurn is a position in one ordered series of events, such as the rejections of one channel.
type simTurn struct {
	order string
	event int
}

func newSimDeaths() simDeaths {
	return simDeaths{byContent: make(map[string]*simDeath), reached: make(map[string]int)}
}

func (d *simDeaths) of(content string) *simDeath {
	if d.byContent[content] == nil {
		d.byContent[content] = new(simDeath)
	}
	return d.byContent[content]
}

func (d *simDeaths) next() int {
	d.events++
	return d.events
}

// The method "die" records the deaths that a group has committed.
func (m *simModel) die(q *simQueue, op *queue.Op) {
	for _, message := range q.named(op) {
		m.s.tell("%s dies in group %d: %v", message.content, q.group, op.Cause)
		death := m.deaths.of(message.content)
		death.turns = []simTurn{{"the deaths", m.deaths.next()}}
		if op.Cause == queue.Rejected && len(death.rejections) == 1 {
			death.turns = append(death.turns, death.rejections[0])
		}
		message.deadLettered = true
	}
}

// deadLetter reports whether a dead letter has to be enqueued. It expects one dead letter for each
// message, in the order of the deaths and of each channel's rejections.
func (m *simModel) deadLetter(op *queue.Op, content string) bool {
	death := m.deaths.of(content)
	if op.Death.Sequence > 0 {
		if slices.Contains(death.letters, op.Death) {
			m.s.counts.deadAgain++
			return false
		}
		death.letters = append(death.letters, op.Death)
	}
	if death.arrived > 0 {
		m.s.fatalf("%s is dead-lettered twice, want once", content)
	}
	death.arrived = m.deaths.next()
	for _, turn := range death.turns {
		if turn.event < m.deaths.reached[turn.order] {
			m.s.fatalf("the dead letter of %s arrived after a later dead letter, want the order of %s", content, turn.order)
		}
		m.deaths.reached[turn.order] = turn.event
	}
	return true
}

// The method "acked" records that a client has acked a message, or received it in no-ack mode.
func (m *simModel) acked(ch *simChannel, d simDelivery) {
	message := m.held(d)
	message.seen, message.acked, message.ack = true, true, simHold{by: ch, at: m.s.now}
}

// The method "held" returns the model's message for a delivery, or nil.
func (m *simModel) held(d simDelivery) *simMessage { return m.queues[d.Queue].messages[d.Message] }

// The method "died" reports whether a settled message was rejected, expired, or dropped by the
// length limit. It also checks that the message's dead letter has arrived. A length limit of n
// explains a death only if at least n messages were enqueued after the message.
func (m *simModel) died(q *simQueue, message *simMessage) bool {
	s := m.s
	if message.acked || message.queue != s.queues[0] {
		return false
	}
	expired := s.plan.ttl > 0 && m.groups[q.group].time-message.time >= s.plan.ttl.Nanoseconds()
	overflown := s.plan.length > 0 && q.newest >= uint64(message.id)+uint64(s.plan.length)
	if (s.plan.rejects > 0 && m.deaths.of(message.content).arrived == 0) || (s.plan.rejects == 0 && !expired && !overflown) {
		return false
	}
	message.gone, message.settled, message.settledAt = true, true, s.now
	q.live--
	return true
}
