package amqp091clients

import (
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// auditSteps is the number of operations on one queue.
const auditSteps = 40

// audit is the only client of a queue that moves all the time. So it knows the right answer to each operation. Unlike
// other scenes, it demands most of those answers after a fault too, as long as its connection lasts.
type audit struct {
	*tour
	inTransaction *tour // a second channel of the connection
	queue, dead   string
	ready, died   []string // the bodies in the two queues
	published     int
}

func playAuditor(p *program) {
	for number := 1; p.Working(); number++ {
		p.visit(scene{"an audit of a moving queue", playAudit}, fmt.Sprintf("%s.%d", p.Name, number))
		p.Rest(0, 200*time.Millisecond)
	}
}

func playAudit(t *tour) {
	a := &audit{tour: t, inTransaction: &tour{trip: t.trip, channel: t.channel, login: t.login}}
	a.queue, a.dead = t.queueWithDeadLetters(stage.Pick(t.Actor, []amqp.Table{{}, {"x-queue-type": "quorum", "x-delivery-limit": -1}}))
	a.inTransaction.transact()
	steps := []func(){a.add, a.add, a.add, a.recount, a.recount, a.take, a.take, a.take, a.commit, a.purge, a.deleteIfEmpty, a.deleteIfUnused}
	for i := 0; i < auditSteps && t.goesWell() && t.Working(); i++ {
		stage.Pick(t.Actor, steps)()
		t.conn.rest(0, 40*time.Millisecond)
	}
	t.holds(a.dead, a.died...)
	t.holds(a.queue, a.ready...)
}

// demand is like want, but no fault excuses a wrong answer.
func (a *audit) demand(holds bool, format string, args ...any) {
	if !holds && a.goesWell() {
		a.Failf("%s has the messages %v: want %s", a.queue, a.ready, fmt.Sprintf(format, args...))
		a.conn.fail(errInterrupted)
	}
	if a.goesWell() && a.Faults() > a.faults {
		a.Reach(auditedAfterFault)
	}
}

func (a *audit) nextBody() string {
	a.published++
	body := fmt.Sprint(a.published)
	a.ready = append(a.ready, body)
	a.Tell("publishes %s to %s", body, a.queue)
	return body
}

func (a *audit) add() { a.put(a.queue, a.nextBody(), a.nextBody()) }

func (a *audit) recount() {
	n := a.count(a.queue)
	a.demand(n == len(a.ready), "their count, not %d", n)
}

// getOn takes the first message. It returns nil for an empty queue, and after an error.
func (a *audit) getOn(t *tour) *delivery {
	d := t.get(a.queue, false)
	a.demand((d == nil) == (len(a.ready) == 0), "get-empty exactly if there are none")
	if d == nil || !a.goesWell() {
		return nil
	}
	// If a fault has lost the answer, the repeated get may take the second message before the first one is back.
	a.wantOrFault(string(d.body) == a.ready[0], fmt.Sprintf("the message %s, not %s", a.ready[0], d.body))
	if !a.goesWell() {
		return nil
	}
	return d
}

func (a *audit) settleOn(t *tour, d *delivery) {
	to := stage.Pick(a.Actor, []outcome{acked, requeued, rejected})
	a.conn.rest(0, 100*time.Millisecond) // The queue may move with the unacked message.
	a.Tell("settles %s of %s: %v", d.body, a.queue, to)
	t.finish(d, to)
	if to == rejected {
		a.died = append(a.died, a.ready[0])
	}
	if to != requeued {
		a.ready = slices.Delete(a.ready, 0, 1)
	}
}

func (a *audit) take() {
	if d := a.getOn(a.tour); d != nil {
		a.settleOn(a.tour, d)
	}
}

// commit settles a message and publishes another in one transaction.
func (a *audit) commit() {
	t := a.inTransaction
	if d := a.getOn(t); d != nil {
		a.settleOn(t, d)
	}
	t.publish(note("", a.queue, a.nextBody()), nil)
	t.call(&amqp.TxCommit{})
}

func (a *audit) purge() {
	a.Tell("purges %s", a.queue)
	n := int(ask[amqp.QueuePurgeOk](a.tour, &amqp.QueuePurge{Queue: a.queue}).MessageCount)
	// A new leader repeats a purge whose answer was lost, and then finds nothing.
	isRepeated := n == 0 && a.Faults() > 0
	a.demand(n == len(a.ready) || isRepeated, "their count from the purge, not %d", n)
	a.ready = nil
	a.recount()
}

func (a *audit) deleteIfEmpty() {
	if len(a.ready) == 0 {
		return
	}
	answer := a.call(&amqp.QueueDelete{Queue: a.queue, IfEmpty: true})
	a.demand(answer == nil, "a refusal of if-empty")
	a.reopenAfter(amqp.CodePreconditionFailed)
}

// deleteIfUnused tries that while a consumer holds the first message. A fault may end the consumer for the leader.
func (a *audit) deleteIfUnused() {
	if len(a.ready) == 0 {
		return
	}
	consumer := &tour{trip: a.trip, login: a.login}
	consumer.reopen(a.conn)
	in := consumer.listen(amqp.BasicConsume{Queue: a.queue}, 1)
	consumer.hears(in, a.ready[0])
	a.conn.rest(0, 100*time.Millisecond)
	counts := ask[amqp.QueueDeclareOk](a.tour, &amqp.QueueDeclare{Queue: a.queue, Passive: true})
	a.wantOrFault(counts.ConsumerCount == 1 && int(counts.MessageCount) == len(a.ready)-1, "one consumer, which holds one message")
	answer := a.call(&amqp.QueueDelete{Queue: a.queue, IfUnused: true})
	a.wantOrFault(answer == nil, "a refusal of if-unused")
	a.reopenAfter(amqp.CodePreconditionFailed)
	consumer.close()
	// The answer to a close doesn't wait for a group without a leader.
	a.wantOrFault(a.count(a.queue) == len(a.ready), "the message back after close-ok")
}
