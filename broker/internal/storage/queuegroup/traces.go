package queuegroup

import (
	"cmp"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/queue"
)

// Only the leader tells traces what a queue has discarded, when it applies the entry. So neither a mirror nor a
// replay repeats a step. A filter needs the message, which may be on disk. So another goroutine examines the
// messages, and the group releases no entry meanwhile.

// maxUnexamined bounds the messages that wait for that goroutine.
const maxUnexamined = 100_000

// tracing is a group's state for traces. The loop owns it.
type tracing struct {
	waiting   []unexamined
	examining bool
}

// unexamined is a message that has taken a step.
type unexamined struct {
	*sharedStep
	id  entry.MessageID
	ref entry.Ref
}

// sharedStep is a step that consecutive messages have taken.
type sharedStep struct {
	scope  *traces.Scope
	at     time.Time
	queue  *topology.Queue
	kind   traces.Kind
	reason traces.Reason
	detail string
}

// newStep returns nil if no trace follows the queue's messages.
func (g *Group) newStep(q entry.QueueID, kind traces.Kind, reason traces.Reason) *sharedStep {
	record := cmp.Or(g.record(q), g.deadLettering.unregistered[q])
	if record == nil || record.IsHidden() {
		return nil
	}
	scope := g.config.Tap.OfQueue(record.Vhost, record.Name)
	if !scope.HasWatches() {
		return nil
	}
	return &sharedStep{scope: scope, at: g.config.Tap.Now(), queue: record, kind: kind, reason: reason}
}

// wantedLosses returns queue.Effects.Losses for the next entry.
func (g *Group) wantedLosses() *queue.Losses {
	if g.dispatcher == nil || !g.config.Tap.IsOn() {
		return nil
	}
	return &queue.Losses{Leader: g.dispatcher, Room: maxUnexamined - len(g.tracing.waiting)}
}

// traceLosses takes the losses of an applied entry.
func (g *Group) traceLosses(fx *queue.Effects) {
	losses := fx.Losses
	if losses == nil {
		return
	}
	fx.Losses = nil
	var step *sharedStep
	var last queue.Loss
	for _, l := range losses.List {
		if l.Queue != last.Queue || l.Why != last.Why || l.WithQueue != last.WithQueue || l.Cancelled != last.Cancelled {
			step, last = g.stepOf(l), l
		}
		if step != nil {
			g.tracing.waiting = append(g.tracing.waiting, unexamined{step, l.Message, l.Ref})
		}
	}
	for q, n := range losses.Unlisted {
		if step := g.newStep(q, traces.Discarded, ""); step != nil {
			step.scope.Missed(n)
		}
	}
}

func (g *Group) stepOf(l queue.Loss) *sharedStep {
	step := g.newStep(l.Queue, traces.Discarded, traces.ReasonOf(l.Why))
	if step == nil {
		return nil
	}
	switch l.Why {
	case figures.Moved:
		return nil // The mover reports that, with the target.
	case figures.Refused:
		step.kind = traces.Refused
	case figures.Rejected, figures.Expired, figures.OverLengthLimit, figures.OverDeliveryLimit:
		step.detail = figures.NoDeadLetterExchange.Explanation()
	}
	if l.Cancelled {
		step.reason = traces.Cancelled
	}
	if l.WithQueue {
		step.reason = traces.QueueDeleted
	}
	return step
}

// traceAbandoned takes the messages of a lost broker's consumers, because that broker can't report their return.
func (g *Group) traceAbandoned(all []abandoned) {
	for _, a := range all {
		step := g.newStep(a.Queue, traces.Requeued, traces.BrokerLost)
		if step == nil {
			continue
		}
		if n := entry.Count(a.Ranges); n > uint64(maxUnexamined-len(g.tracing.waiting)) {
			step.scope.Missed(n)
			continue
		}
		for _, r := range a.Ranges {
			for id := r.First; id <= r.Last; id++ {
				if m, ok := g.state.Message(a.Queue, id); ok {
					g.tracing.waiting = append(g.tracing.waiting, unexamined{step, id, m.Ref})
				}
			}
		}
	}
}

// examineWaiting starts the goroutine if it has work and doesn't run yet. The goroutine takes the released entries
// along, because no later step can refer to them. So a steady flow of steps keeps no entry for long.
func (g *Group) examineWaiting() {
	t := &g.tracing
	if t.examining || len(t.waiting) == 0 {
		return
	}
	batch, released := t.waiting, slices.Clone(g.released)
	t.waiting = nil
	t.examining = g.config.Spawn(func() {
		g.examine(batch)
		g.loop.Call(func() {
			g.Bodies.Release(g.holds.releasable(released))
			t.examining = false
		})
	})
	if t.examining {
		g.released = g.released[:0]
	}
}

// examine reports the steps of the messages that match. It reads each entry once.
func (g *Group) examine(batch []unexamined) {
	base.Sort(batch, func(a, b unexamined) int {
		return cmp.Or(cmp.Compare(a.ref.Index, b.ref.Index), cmp.Compare(a.ref.Offset, b.ref.Offset))
	})
	var payload, buffer []byte
	for i, u := range batch {
		if i == 0 || u.ref.Index != batch[i-1].ref.Index {
			payload = g.payloadOf(u.ref.Index, &buffer)
		}
		encoded, _ := u.ref.In(payload) // Without the bytes, the next call fails too.
		c, err := entry.ParseContent(encoded)
		if err != nil {
			u.scope.Missed(1)
			continue
		}
		m := traces.Message{Exchange: c.Exchange, RoutingKey: c.RoutingKey, Properties: c.Properties, Body: c.Body}
		if traced := u.scope.Match(&m); traced != nil {
			traced.Report(traces.Step{
				Time: u.at, Kind: u.kind, Reason: u.reason, Detail: u.detail, Queue: u.queue.Name, Number: uint64(u.id),
				Exclusive: topology.ExclusiveNames(u.queue),
			})
		}
	}
}

// payloadOf returns an entry's payload, or nil if it can't be read or the broker stops.
func (g *Group) payloadOf(index uint64, buffer *[]byte) []byte {
	if payload, ok := g.Bodies.Recent(index); ok {
		return payload
	}
	if g.config.IsEnding() {
		return nil
	}
	payload, err := g.Bodies.Read(index, *buffer)
	if err != nil {
		return nil
	}
	*buffer = payload
	return payload
}
