package broker

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// simPause is the pause of a returned message in a plan with retries.
const simPause = 300 * time.Millisecond

// simRetries follows the returns in the groups' logs.
type simRetries struct {
	enabled map[entry.QueueID]bool
	returns map[*simMessage]*simReturns
	checked int // deliveries that followed a pause
	moved   int // messages that moved during their first pause
}

// simReturns describes the logged returns of one message.
type simReturns struct {
	first       int64 // the group's time at the first return
	all, prompt int   // all returns, and those that need no pause
}

// retrying adds delayed retry to a queue's arguments, if the plan has retries.
func (s *simulation) retrying(arguments amqp.Table) {
	if s.plan.retries {
		arguments["x-delayed-retry-type"], arguments["x-delayed-retry-min"] = "all", simPause.Milliseconds()
	}
}

// reason chooses between basic.reject, basic.nack and a consumer timeout. If the channel has a timer,
// only that timer causes timeouts.
func (ch *simChannel) reason(id entry.MessageID) queue.Reason {
	switch s := ch.p.s; {
	case s.plan.retries && s.chance(2):
		return queue.Nacked
	case id%3 == 0 && ch.timeouts == nil:
		return queue.TimedOut
	}
	return queue.Failed
}

// noteReturns records the ops that concern delayed retry.
func (m *simModel) noteReturns(g *simModelGroup, op *queue.Op) {
	r, at := &m.retries, simPlace{op.Queue, g.id}
	if r.enabled == nil {
		r.enabled, r.returns = make(map[entry.QueueID]bool), make(map[*simMessage]*simReturns)
	}
	switch op.Kind {
	case queue.Create, queue.Configure:
		settings, _ := op.Settings()
		r.enabled[op.Queue] = settings.Retry.Enabled()
	case queue.Requeue, queue.Return:
		stay := m.moves.stays[at]
		if stay == nil || stay.hasLeft {
			return
		}
		neverPauses := op.Kind == queue.Return && (op.Reason == queue.Lost || op.Reason == queue.Released)
		for _, message := range m.queues[op.Queue].named(op) {
			// The model's times change their clock only when the new group thaws the queue.
			r.note(message, g.time-stay.shift, !r.enabled[op.Queue] || neverPauses)
		}
	}
}

func (r *simRetries) note(message *simMessage, now int64, prompt bool) {
	returns := r.returns[message]
	if returns == nil {
		returns = &simReturns{first: now}
		r.returns[message] = returns
	}
	returns.all++
	if prompt {
		returns.prompt++
	}
}

// shift converts a moved message's returns to the clock of its new group, on which the time is "now".
func (r *simRetries) shift(message *simMessage, by, now int64) {
	returns := r.returns[message]
	if returns == nil {
		return
	}
	returns.first += by
	if !message.gone && returns.prompt == 0 && time.Duration(now-returns.first) < simPause {
		r.moved++
	}
}

// notEarly checks that the group's time has covered one pause for each return that a delivery counts.
func (m *simModel) notEarly(message *simMessage, d *simDelivery) {
	returns := m.retries.returns[message]
	if !m.s.plan.retries || returns == nil {
		return
	}
	counted := max(int(d.Acquired), int(d.Deliveries))
	pauses, passed := counted-returns.prompt, time.Duration(m.groups[m.queues[d.Queue].group].time-returns.first)
	if counted > returns.all || passed < time.Duration(pauses)*simPause {
		m.s.fatalf("%s counts %d of %d logged returns and is delivered %v after the first, want %d pauses of %v",
			message.content, counted, returns.all, passed, pauses, simPause)
	}
	if pauses > 0 {
		m.retries.checked++
	}
}
