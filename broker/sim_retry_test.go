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
	enabled map[simPlace]bool
	returns map[*simMessage]*simReturns
	checked int // deliveries that followed a pause
	carried int // messages that were relocated during their first pause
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
		r.enabled, r.returns = make(map[simPlace]bool), make(map[*simMessage]*simReturns)
	}
	switch op.Kind {
	case queue.Create, queue.Adopt, queue.TakeOver, queue.Configure:
		settings, _ := op.Settings()
		r.enabled[at] = settings.Retry.Enabled()
	case queue.Requeue, queue.Return:
		for _, ids := range op.Ranges {
			for id := ids.First; id <= ids.Last && m.queues[at] != nil; id++ {
				neverPauses := op.Kind == queue.Return && (op.Reason == queue.Lost || op.Reason == queue.Released)
				m.noteReturn(at, id, !r.enabled[at] || neverPauses)
			}
		}
	}
}

func (m *simModel) noteReturn(at simPlace, id entry.MessageID, prompt bool) {
	message := m.queues[at].messages[id]
	returns := m.retries.returns[message]
	if returns == nil {
		returns = &simReturns{first: m.groups[at.group].time}
		m.retries.returns[message] = returns
	}
	returns.all++
	if prompt {
		returns.prompt++
	}
}

// carryReturns gives a relocated message its returns, with their time on the new group's clock.
func (m *simModel) carryReturns(old, next *simMessage) {
	was := m.retries.returns[old]
	if was == nil {
		return
	}
	passed := m.s.now - time.Duration(was.first-m.groups[old.at.group].clock.ahead)
	m.retries.returns[next] = &simReturns{m.groups[next.at.group].time - int64(passed+simClockError), was.all, was.prompt}
	if was.prompt == 0 && passed < simPause {
		m.retries.carried++
	}
}

// notEarly checks that the group's time has covered one pause for each return that a delivery counts.
func (m *simModel) notEarly(message *simMessage, d *simDelivery) {
	returns := m.retries.returns[message]
	if !m.s.plan.retries || returns == nil {
		return
	}
	counted := max(int(d.Acquired), int(d.Deliveries))
	pauses, passed := counted-returns.prompt, time.Duration(m.groups[d.group].time-returns.first)
	if counted > returns.all || passed < time.Duration(pauses)*simPause {
		m.s.fatalf("%s counts %d of %d logged returns and is delivered %v after the first, want %d pauses of %v",
			message.content, counted, returns.all, passed, pauses, simPause)
	}
	if pauses > 0 {
		m.retries.checked++
	}
}
