package queuegroup

import (
	"cmp"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/deaths"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/queue"
)

// A trace shows the steps that a message takes. This file reports the steps that no connection sees: a queue discards
// or refuses a message, or takes it back from a lost broker. Only the leader reports them, so that neither a mirror
// nor a replay of the log repeats a step.
//
// A trace's filter needs the message's content, and reading that from the disk would stall the loop. So the loop
// only lists the messages, and another goroutine examines them. Meanwhile the group frees no log entry, so that the
// contents stay readable.

// maxUnexamined bounds the messages that wait for that goroutine.
const maxUnexamined = 100_000

// tracer owns the messages whose steps the traces have yet to see.
type tracer struct {
	replica  *replica.Replica
	deaths   *deaths.Tracker
	tap      *traces.Tap       // may be nil
	spawn    func(func()) bool // starts a goroutine, or returns false if the broker starts no more
	isEnding func() bool       // reports whether the broker has failed or is stopping

	waiting   []unexamined
	examining bool // the goroutine runs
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

// newStep returns a step that happens now in the given queue. It returns nil if no trace follows the queue's
// messages.
func (t *tracer) newStep(q entry.QueueID, kind traces.Kind, reason traces.Reason) *sharedStep {
	// If the topology has dropped the queue, the deaths.Tracker may still have its last record.
	record := cmp.Or(t.replica.Record(q), t.deaths.KeptRecord(q))
	if record == nil || record.IsHidden() {
		return nil
	}
	scope := t.tap.OfQueue(record.Vhost, record.Name)
	if !scope.HasWatches() {
		return nil
	}
	return &sharedStep{scope: scope, at: t.tap.Now(), queue: record, kind: kind, reason: reason}
}

// wantedLosses returns an empty list, in which the next entry records the messages that it discards or refuses (its
// "losses"). Room is the list's maximum length. wantedLosses returns nil at a mirror, and while nothing is traced.
func (t *tracer) wantedLosses() *queue.Losses {
	if t.replica.Dispatcher == nil || !t.tap.IsOn() {
		return nil
	}
	return &queue.Losses{Leader: t.replica.Dispatcher, Room: maxUnexamined - len(t.waiting)}
}

// traceLosses lists the messages that an applied entry has discarded or refused.
func (t *tracer) traceLosses(fx *queue.Effects) {
	losses := fx.Losses
	if losses == nil {
		return
	}
	fx.Losses = nil
	var step *sharedStep
	var last queue.Loss
	for _, l := range losses.List {
		// Consecutive losses with the same queue and reason share one step.
		if l.Queue != last.Queue || l.Why != last.Why || l.WithQueue != last.WithQueue || l.Cancelled != last.Cancelled {
			step, last = t.stepOf(l), l
		}
		if step != nil {
			t.waiting = append(t.waiting, unexamined{step, l.Message, l.Ref})
		}
	}
	// These messages didn't fit into the list. The traces learn only how many they have missed.
	for q, n := range losses.Unlisted {
		if step := t.newStep(q, traces.Discarded, ""); step != nil {
			step.scope.Missed(n)
		}
	}
}

// stepOf returns the step that describes a loss, or nil if the loss is not reported here.
func (t *tracer) stepOf(l queue.Loss) *sharedStep {
	step := t.newStep(l.Queue, traces.Discarded, traces.ReasonOf(l.Why))
	if step == nil {
		return nil
	}
	switch l.Why {
	case figures.Moved:
		return nil // The job that moves the message reports this step, and names the target queue.
	case figures.Refused:
		step.kind = traces.Refused
	case figures.Rejected, figures.Expired, figures.OverLengthLimit, figures.OverDeliveryLimit:
		step.detail = figures.NoDeadLetterExchange.Explanation()
	}
	// l.Why says "purged" also for a cancelled delayed message, and for a message that is deleted with its queue.
	// Traces show the exact reason.
	if l.Cancelled {
		step.reason = traces.Cancelled
	}
	if l.WithQueue {
		step.reason = traces.QueueDeleted
	}
	return step
}

// traceAbandoned lists the messages of a lost broker's consumers, because that broker can't report that they are
// requeued.
func (t *tracer) traceAbandoned(all []abandoned) {
	for _, a := range all {
		step := t.newStep(a.Queue, traces.Requeued, traces.BrokerLost)
		if step == nil {
			continue
		}
		if n := entry.Count(a.Ranges); n > uint64(maxUnexamined-len(t.waiting)) {
			step.scope.Missed(n)
			continue
		}
		for _, r := range a.Ranges {
			for id := r.First; id <= r.Last; id++ {
				if m, ok := t.replica.State.Message(a.Queue, id); ok {
					t.waiting = append(t.waiting, unexamined{step, id, m.Ref})
				}
			}
		}
	}
}

// mayStart reports whether messages wait, and no goroutine examines any.
func (t *tracer) mayStart() bool { return !t.examining && len(t.waiting) > 0 }

// startExamining examines the waiting messages on another goroutine, and then calls done on the loop.
// It returns false if the broker starts no more goroutines. REQUIRES: mayStart.
func (t *tracer) startExamining(done func()) bool {
	batch := t.waiting
	t.waiting = nil
	t.examining = t.spawn(func() {
		t.examine(batch)
		t.replica.Loop.Call(func() {
			done()
			t.examining = false
		})
	})
	return t.examining
}

// examine reports the steps of the messages that match a trace's filter. It reads each entry once.
func (t *tracer) examine(batch []unexamined) {
	base.Sort(batch, func(a, b unexamined) int {
		return cmp.Or(cmp.Compare(a.ref.Index, b.ref.Index), cmp.Compare(a.ref.Offset, b.ref.Offset))
	})
	var payload, buffer []byte
	for i, u := range batch {
		if i == 0 || u.ref.Index != batch[i-1].ref.Index {
			payload = t.payloadOf(u.ref.Index, &buffer)
		}
		encoded, _ := u.ref.In(payload) // After an error, ParseContent fails too, and the message counts as missed.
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
func (t *tracer) payloadOf(index uint64, buffer *[]byte) []byte {
	if payload, ok := t.replica.Bodies.Recent(index); ok {
		return payload
	}
	if t.isEnding() {
		return nil
	}
	payload, err := t.replica.Bodies.Read(index, *buffer)
	if err != nil {
		return nil
	}
	*buffer = payload
	return payload
}
