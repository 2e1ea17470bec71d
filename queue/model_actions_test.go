package queue

import (
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"pgregory.net/rapid"
)

func TestMachineMatchesItsModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m, w := NewMachine(), newModel()
		m.producers.maxCount = modelProducers
		var fx Effects
		for q := entry.QueueID(1); q <= 3; q++ {
			settings := Settings{Expires: q > 1, MessageTTL: lifetimes[q-1], MaxPriority: uint8([]int{0, 0, 2, 5}[die(t, 4)])}
			drawLimits(t, &settings)
			w.step(t, m, &fx, 1, []modelSubmission{{0, 0, []modelOp{{kind: Create, queue: q, settings: settings}}}})
		}
		t.Repeat(map[string]func(*rapid.T){
			"act": func(t *rapid.T) {
				for range 5 {
					w.act(t, m, &fx)
				}
				if die(t, 4) == 3 {
					m = restored(t, m)
					m.producers.maxCount = modelProducers
				}
			},
			"": func(t *rapid.T) { w.compare(t.Fatalf, m) },
		})
	})
}

// drawOp returns a random op, usually for an existing queue or message.
func (w *model) drawOp(t *rapid.T) modelOp {
	kinds := []Kind{
		Enqueue, Enqueue, Enqueue, Enqueue, EnqueueExpiring, EnqueueExpiring, Enqueue, Enqueue, Enqueue, Settle, Settle, Settle, Settle, Settle,
		Requeue, Requeue, Requeue, Drop, Create, Create, Purge, Delete, DeleteEmpty, DeleteEmpty, Reserve, Reserve, MarkRedelivered, AddRecipient, RemoveRecipient,
		ReportUnacked, ReportUnacked, Configure,
	}
	o := modelOp{kind: kinds[die(t, len(kinds))], queue: entry.QueueID(1 + die(t, 4))}
	id := func() entry.MessageID {
		q := w.queues[o.queue]
		if q == nil {
			return entry.MessageID(die(t, 3))
		}
		rank := entry.MessageID(die(t, len(q.levels)))
		return rank<<54 + entry.MessageID(die(t, int(q.levels[rank].Last-rank<<54)+3))
	}
	ranges := func() (rs []entry.Range) {
		for range 1 + die(t, 4) {
			first := id()
			rs = append(rs, entry.Range{First: first, Last: first + []entry.MessageID{0, 0, 1, 5, 30}[die(t, 5)]})
		}
		return rs
	}
	switch o.kind {
	case Enqueue, EnqueueExpiring:
		o.queue, o.lifetime = 0, lifetimes[die(t, len(lifetimes))]
		for q := range entry.QueueID(4) {
			if die(t, 2) == 1 {
				o.queues = append(o.queues, q+1)
			}
		}
		o.priority = uint8([]int{0, 0, 1, 2, 7}[die(t, 5)])
		o.content = strings.Repeat("x", die(t, 200))
		o.rule = []LimitRule{OverflowAsSet, OverflowAsSet, OverflowAsSet, RefuseIfFull, ExceedIfFull}[die(t, 5)]
		w.drawProducer(t, &o)
	case Settle, Requeue, Drop:
		o.ranges = ranges()
	case Purge:
		o.upto, o.ranges = id(), ranges()
	case Reserve:
		o.upto = id()
	case ReportUnacked:
		o.messages, o.bytes = int64(die(t, 9)-3), int64(die(t, 400)-100)
		if die(t, 3) == 0 {
			o.capacity = uint64(die(t, 5))
		}
	case MarkRedelivered:
		if die(t, 3) == 0 {
			o.queue = 0
		}
	case Delete:
		o.ifEmpty = die(t, 2) == 1
	case DeleteEmpty:
		o.ranges = ranges()
		if w.queues[o.queue] != nil && die(t, 2) == 1 {
			for _, m := range w.queues[o.queue].messages[die(t, 2)*len(w.queues[o.queue].messages)/2:] {
				o.ranges = append(o.ranges, entry.Range{First: m.ID, Last: m.ID})
			}
		}
	case Create, Configure:
		o.settings = Settings{Name: []string{"", "orders"}[die(t, 2)], AckQuorum: "all"}
		o.settings.MaxPriority = uint8([]int{0, 1, 3}[die(t, 3)])
		if die(t, 2) == 1 {
			o.settings.Expires, o.settings.MessageTTL = true, lifetimes[die(t, len(lifetimes))]
		}
		drawLimits(t, &o.settings)
	case AddRecipient, RemoveRecipient:
		o.queue, o.session = 0, entry.SessionID(1+die(t, 3))
	}
	return o
}

// act applies a random entry, which sometimes has many messages.
func (w *model) act(t *rapid.T, m *Machine, fx *Effects) {
	if die(t, 8) == 7 {
		var ops []modelOp
		for range 1 + die(t, 300) {
			ops = append(ops, modelOp{kind: Enqueue, queues: []entry.QueueID{1, 2}, content: "x"})
		}
		w.step(t, m, fx, 1, []modelSubmission{{0, 0, ops}})
		return
	}
	var subs []modelSubmission
	for range die(t, 4) {
		s := modelSubmission{session: entry.SessionID(die(t, 4))}
		s.seq = uint64(int(w.sessions[s.session]) + die(t, 4))
		for range die(t, 8) {
			s.ops = append(s.ops, w.drawOp(t))
		}
		subs = append(subs, s)
	}
	w.step(t, m, fx, uint64(1+die(t, 3)), subs)
}

// step applies one entry to machine and model, and compares the effects.
func (w *model) step(t *rapid.T, m *Machine, fx *Effects, gap uint64, subs []modelSubmission) {
	index, now := w.applied+gap, w.now+int64(gap)-2
	if die(t, 20) == 0 {
		now += int64(13 * time.Hour)
	}
	payload, contents := encode(now, subs)
	if err := m.Apply(index, payload, fx); err != nil {
		t.Fatalf("applying an entry: %v", err)
	}
	want := w.apply(index, now, subs, contents)
	if got, want := fx.print(), want.print(); got != want {
		t.Fatalf("effects\n%s\nwant\n%s", got, want)
	}
}
