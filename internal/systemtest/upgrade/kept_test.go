package upgrade

import (
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// keptLetter leaves a queue that keeps a dead letter, because its dead-letter exchange has no binding. The
// exchange has the queue's name, and so has the message's body.
func (w *writer) keptLetter(life string) {
	name := life + ".kept"
	w.declareExchange(name, "fanout", arguments{})
	w.declareApart(name, amqp091.Table{
		"x-queue-type": "quorum", "x-dead-letter-exchange": name, "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish",
	})
	w.send("/", "", name, amqp091.Publishing{Body: []byte(name)})
	ch := connect(w.t, w.channelAddress(), "/")
	must(w.t, ch.Tx()) // The reply to the commit proves that the queue has the rejection.
	must(w.t, get(w.t, ch, name).Reject(false))
	must(w.t, ch.TxCommit())
	w.manifest.Kept = append(w.manifest.Kept, name)
}

// deliveredLetter lets a queue with the same strategy pass a dead letter to its target.
func (w *writer) deliveredLetter(life string) {
	letters := w.declare("/", life+".at-least-once.letters", arguments{}, nil)
	q := w.declare("/", life+".at-least-once", arguments{"x-queue-type": "quorum"}, letters)
	w.set("/api/policies/%2F/"+q.name, object{
		"pattern": "^" + q.name + "$", "apply-to": "queues", "definition": object{"dead-letter-strategy": "at-least-once", "overflow": "reject-publish"},
	})
	w.publishSome(q, 2)
	w.reject(q, "rejected", 1)
}

// compareKept checks that each queue still keeps its dead letter, and gives it to no client. A restore makes
// it an ordinary message, which compareKept rejects again.
func (r *reader) compareKept(restored bool) {
	r.t.Helper()
	for _, name := range r.manifest.Kept {
		ch := r.channel(0, "/")
		if restored {
			must(r.t, get(r.t, ch, name).Reject(false))
		}
		wait.For(r.t, "the kept message of "+name, func() bool {
			var q struct {
				Unacked int `json:"messages_unacknowledged"`
			}
			call(r.t, "GET", r.http[0], "/api/queues/%2F/"+name, nil, &q)
			return q.Unacked == 1
		})
		if d, found, err := ch.Get(name, false); found || err != nil {
			r.t.Errorf(systemtest.BrokenPromise+"queue %s delivered %q (error: %v), want it to keep its dead letter", name, d.Body, err)
		}
	}
}

// bindKept gives the kept dead letters a target. A new leader retries them often, so call it soon after a start.
func (r *reader) bindKept() {
	r.t.Helper()
	for _, name := range r.manifest.Kept {
		ch := r.channel(0, "/")
		_, err := ch.QueueDeclare(name+".target", true, false, false, false, nil)
		must(r.t, err)
		must(r.t, ch.QueueBind(name+".target", "", name, false, nil))
	}
}

// awaitKept expects the dead letters in the targets of bindKept.
func (r *reader) awaitKept() {
	r.t.Helper()
	for _, name := range r.manifest.Kept {
		ch := r.channel(0, "/")
		awaitReady(r.t, ch, name+".target", 1)
		d := get(r.t, ch, name+".target")
		if string(d.Body) != name || d.Headers["x-first-death-reason"] != "rejected" || d.Headers["x-first-death-queue"] != name {
			r.t.Errorf(systemtest.BrokenPromise+"the dead letter of %s is %q with the headers %v, want its rejected message", name, d.Body, d.Headers)
		}
		awaitEmpty(r.t, r.http[0], name)
	}
}
