package deadletter

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// tracedRoute is the route of a dead letter.
type tracedRoute struct {
	exchange, key string
	passed        []string // further exchanges
	queues        []*topology.Queue
	ifNone        figures.Discard // why there are no queues
	keeps         bool            // see strategy.keeps
}

// tracedDeath is a dead message that a trace follows. Its step is reported once its fate is known.
type tracedDeath struct {
	tracedRoute
	message *traces.Traced
	step    traces.Step
	letter  int // its index in fates.letters, if it has queues
}

// trace notes a message if a trace follows it. Call it just before the dead letter is appended.
func (w *Worker) trace(d *deadLetters, id entry.MessageID, c *entry.Content, to tracedRoute) {
	from := d.job.record
	m := traces.Message{Exchange: c.Exchange, RoutingKey: c.RoutingKey, Properties: c.Properties, Body: c.Body}
	traced := w.config.Tap.OfQueue(from.Vhost, from.Name).Match(&m)
	if traced == nil {
		return
	}
	step := traces.Step{Time: w.config.Tap.Now(), Reason: traces.ReasonOf(d.job.Cause.Removal()), Queue: from.Name, Number: uint64(id)}
	step.Exclusive = append(topology.ExclusiveNames(from), topology.ExclusiveNames(to.queues...)...)
	d.traced = append(d.traced, tracedDeath{to, traced, step, len(d.fates.letters)})
	if len(to.queues) == 0 {
		d.size += len(c.Properties) + min(len(c.Body), traces.MaxBody) // No op counts the step's memory.
	}
}

// traceWithoutExchange is like trace, for a queue that has lost its dead-letter exchange since the message died.
func (w *Worker) traceWithoutExchange(d *deadLetters, in *batch, id entry.MessageID) {
	scope := w.config.Tap.Of(d.job.record.Vhost)
	if !scope.HasWatches() || d.job.record.IsHidden() {
		return
	}
	content, err := in.content()
	if err != nil {
		scope.Missed(1)
		return
	}
	w.trace(d, id, &content, tracedRoute{ifNone: figures.NoDeadLetterExchange})
}

// reportTraced reports the messages that leave their queue. REQUIRES: all groups have answered.
func (d *deadLetters) reportTraced() {
	for _, t := range d.traced {
		failed, cause := true, t.ifNone
		if len(t.queues) > 0 {
			l := d.fates.letters[t.letter]
			failed, cause = l.failsAfter <= 0, l.failure
		}
		switch {
		case !failed:
			t.step.Kind = traces.DeadLettered
			t.step.Exchanges, t.step.Queues = t.passed, topology.VisibleNames(t.queues)
			t.message.Exchange, t.message.RoutingKey = t.exchange, t.key
			t.message.Report(t.step)
		case !t.keeps:
			t.step.Kind, t.step.Detail = traces.Discarded, cause.Explanation()
			t.message.Report(t.step)
		}
	}
}
