package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// A redeclaration is a queue.declare for a queue that exists. Its answer has the queue's length, which must include
// all earlier publishes: programs publish without confirms, and then read the length from a declaration. Waiting for
// the commit of those publishes would be slow. So after a redeclaration, the leader keeps a forecast of them.

// forecastBudget is how many submissions and publishes the leader examines after a redeclaration.
// Then it drops the forecast, so a group whose clients declare only once pays nothing for it.
const forecastBudget = 1024

// forecast counts the publishes that are submitted but not applied yet. With it, the leader answers a redeclaration
// without waiting for their commit, and the answer still includes them.
type forecast struct {
	// complete is set once all submissions from before the forecast's start are applied.
	complete  bool
	budget    int             // the rest of forecastBudget
	publishes []comingPublish // in the order of the log
	queues    map[entry.QueueID]comingCounts
}

// comingPublish is one pending publish to one queue. The field "certain" is true if the publish will add exactly one
// ready message. It is false if the message may be delayed, refused or dropped, or may push another message out.
type comingPublish struct {
	session entry.SessionID
	seq     uint64
	queue   entry.QueueID
	certain bool
}

// comingCounts counts a queue's pending publishes, and the certain ones among them.
type comingCounts struct{ all, certain int }

// forecaster owns the current forecast.
type forecaster struct {
	replica *replica.Replica

	current *forecast // nil unless a queue was redeclared recently
}

// follow drops the forecast when this broker stops leading.
func (fc *forecaster) follow() { fc.current = nil }

// renew starts a forecast, or renews the budget of the current one.
func (fc *forecaster) renew() {
	if fc.current == nil {
		f := &forecast{queues: make(map[entry.QueueID]comingCounts)}
		fc.current = f
		fc.replica.Loop.After(func() { f.complete = true })
	}
	fc.current.budget = forecastBudget
}

// extend adds the publishes of a Submit, before the loop gets the submission.
func (fc *forecaster) extend(from *gateway.Session, m *groupmsg.Submit) {
	f := fc.current
	if f == nil {
		return
	}
	for q, certain := range fc.replica.State.Forecast(m.Ops) {
		f.budget--
		if f.budget < 0 {
			break
		}
		// A session that is not ready is resuming, and repeats its unanswered submissions. Its publishes may be
		// duplicates, so they are not certain.
		p := comingPublish{from.ID(), m.Seq, q, certain && from.Ready()}
		f.publishes = append(f.publishes, p)
		f.count(p, 1)
	}
	// The submission itself counts too. If the loop above has stopped early, this drops the incomplete forecast.
	f.budget--
	if f.budget < 0 {
		fc.current = nil
	}
}

// applied removes the publishes of applied submissions.
func (fc *forecaster) applied(results []queue.Result) {
	f := fc.current
	if f == nil {
		return
	}
	for _, r := range results {
		for len(f.publishes) > 0 && f.publishes[0].session == r.Session && f.publishes[0].seq == r.Seq {
			f.count(f.publishes[0], -1)
			f.publishes = f.publishes[1:]
		}
	}
}

// count adds a publish to its queue's counts if n is 1, and removes it if n is -1.
func (f *forecast) count(p comingPublish, n int) {
	c := f.queues[p.queue]
	if p.certain {
		c.certain += n
	}
	c.all += n
	if c.all == 0 {
		delete(f.queues, p.queue)
	} else {
		f.queues[p.queue] = c
	}
}

// of returns how many ready messages the pending publishes will add to a queue, if that is known.
func (fc *forecaster) of(q entry.QueueID) (messages uint64, known bool) {
	f := fc.current
	if f == nil || !f.complete {
		return 0, false
	}
	c := f.queues[q]
	return uint64(c.all), c.all == c.certain
}
