package queue

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// delayWorld runs one queue with delayed messages beside a model that keeps them in plain lists.
// The rules for x-opt-delivery-time follow RabbitMQ 4.4's page "Quorum Queues".
type delayWorld struct {
	*testing.T
	random   *rand.Rand
	m        *Machine
	d        *Dispatcher
	settings Settings
	now      time.Duration
	delayed  []*delayedInModel // in publish order
	ready    []*delayedInModel // in the order in which they became ready
	stamps   map[uint64]time.Duration
	fx       Effects
}

type delayedInModel struct {
	ref           entry.Ref
	due, lifetime time.Duration // the lifetime is 0 for none
	since, expiry time.Duration // the expiry is 0 for none
	priority      uint8
	body          int
}

const delayQueue = entry.QueueID(1)

func TestDelayedMessagesAgreeWithTheModel(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := &delayWorld{T: t, random: rand.New(rand.NewPCG(seed, 0)), m: NewMachine(), now: time.Hour, stamps: map[uint64]time.Duration{}}
			w.settings = Settings{MaxPriority: uint8(seed % 3), LimitsBytes: seed%2 == 0, MaxBytes: 1 << 40}
			if seed%4 == 1 {
				w.settings.Expires, w.settings.MessageTTL = true, 2*time.Hour
			}
			w.d = NewDispatcher(w.m)
			w.apply(AppendCreate(nil, delayQueue, w.settings))
			for range 400 {
				w.step()
				w.check()
			}
		})
	}
}

func (w *delayWorld) apply(ops []byte) (payload []byte) {
	payload = AppendSubmission(AppendBatch(nil, int64(w.now)), 0, 0, ops)
	must(w.m.Apply(w.m.current.index+1, payload, &w.fx))
	w.d.Applied(&w.fx)
	return payload
}

func (w *delayWorld) step() {
	w.now += time.Duration(w.random.IntN(3000)) * time.Microsecond
	switch n := w.random.IntN(100); {
	case n < 45:
		w.publish()
	case n < 70:
		w.makeDue()
	case n < 84:
		w.consume()
	case n < 88 && len(w.delayed) > 0:
		w.endDelays()
	case n < 92 && len(w.delayed) > 0:
		w.settleDelayed()
	case n == 92:
		upto, except := w.d.PurgeArguments(delayQueue)
		w.apply(AppendPurge(nil, delayQueue, upto, except))
		if got, want := w.fx.Results[0].Ops[0].N, len(w.delayed)+len(w.ready); got != uint64(want) {
			w.Fatalf("the purge removed %d messages, want %d", got, want)
		}
		w.delayed, w.ready = nil, nil
	default: // A restart, or a new leader that got a checkpoint.
		w.m = restored(w, w.m)
		w.d = NewDispatcher(w.m)
	}
	if len(w.delayed) == 0 {
		clear(w.stamps)
	}
}

func (w *delayWorld) publish() {
	var ops []byte
	var added []*delayedInModel
	for range 1 + w.random.IntN(20) {
		m := &delayedInModel{priority: uint8(w.random.IntN(int(w.settings.MaxPriority) + 1)), body: w.random.IntN(9)}
		delay := Delay{For: time.Duration(w.random.IntN(4)*w.random.IntN(60)) * time.Millisecond}
		if delay.For > 0 {
			m.due = (w.now + delay.For + time.Millisecond - 1).Truncate(time.Millisecond)
		}
		if delay.For > 0 && w.random.IntN(3) == 0 {
			delay.Stamp, delay.Dated = uint64(m.due/(10*time.Millisecond)), w.random.IntN(2) == 0
			m.due = max(m.due, w.stamps[delay.Stamp])
			w.stamps[delay.Stamp] = m.due
		}
		content := (&entry.Content{Body: make([]byte, m.body)}).Append(nil)
		ops = AppendPriority(AppendDelay(ops, delay), m.priority)
		if m.lifetime = time.Duration(max(w.random.IntN(6)-2, 0)) * time.Hour; m.lifetime > 0 {
			ops = AppendEnqueueExpiring(ops, m.lifetime, []entry.QueueID{delayQueue}, len(content))
		} else {
			ops = AppendEnqueue(ops, []entry.QueueID{delayQueue}, len(content))
		}
		ops, added = append(ops, content...), append(added, m)
	}
	var b Batch
	var op Op
	must(b.Open(w.apply(ops)))
	b.NextSubmission()
	for _, m := range added {
		b.NextOp(&op)
		m.ref = (entry.Ref{Index: w.m.current.index, Offset: op.Offset, Size: op.Size})
		if m.due > 0 {
			w.delayed = append(w.delayed, m)
		} else {
			w.makeReady(m)
		}
	}
}

func (w *delayWorld) makeReady(m *delayedInModel) {
	lifetime := m.lifetime
	if w.settings.Expires {
		lifetime = min(cmp.Or(lifetime, MaxDelay), w.settings.MessageTTL)
	}
	m.since = w.now
	if lifetime > 0 {
		m.expiry = w.now + lifetime
	}
	w.ready = append(w.ready, m)
}

// makeDue applies the dispatcher's op, or an op with a small limit.
func (w *delayWorld) makeDue() {
	limit := maxDue
	w.d.AdvanceClock(int64(w.now))
	ops := w.d.AppendDue(nil)
	if w.random.IntN(2) == 0 {
		limit = w.random.IntN(10)
		ops = AppendDue(nil, delayQueue, limit)
	}
	w.apply(ops)
	for ; limit > 0 && len(w.delayed) > 0; limit-- {
		first := w.firstDelayed()
		if first.due > w.now {
			break
		}
		w.delayed = slices.DeleteFunc(w.delayed, func(m *delayedInModel) bool { return m == first })
		w.makeReady(first)
	}
}

func (w *delayWorld) firstDelayed() *delayedInModel {
	return slices.MinFunc(w.delayed, func(a, b *delayedInModel) int { return cmp.Compare(a.due, b.due) })
}

// consume gets and settles some messages, which must come by priority and then in the model's order.
func (w *delayWorld) consume() {
	for range min(w.random.IntN(30), len(w.ready)) {
		got, _, ok := w.d.Get(delayQueue, 1, true)
		for tries := 0; !ok && tries < 3; tries++ {
			w.apply(w.d.AppendReserves(nil))
			got, _, ok = w.d.Get(delayQueue, 1, true)
		}
		want := slices.MaxFunc(w.ready, func(a, b *delayedInModel) int { return cmp.Compare(a.priority, b.priority) })
		if !ok || got.Ref != want.ref || got.Redelivered {
			w.Fatalf("BROKEN PROMISE: got %+v (%v), want the first delivery of %+v", got, ok, want)
		}
		if at, _ := w.m.Expiry(delayQueue, got.Message); at != int64(cmp.Or(want.expiry, never)) {
			w.Fatalf("%+v expires at %v", want, time.Duration(at))
		}
		message, _ := w.m.Message(delayQueue, got.Message)
		if since := w.m.entries.readySince(w.m.queues.find(delayQueue), message); want.due > 0 && since != int64(want.since) {
			w.Fatalf("%+v is ready since %v", want, time.Duration(since))
		}
		w.apply(AppendSettle(nil, delayQueue, one(got.Message)))
		w.ready = slices.DeleteFunc(w.ready, func(m *delayedInModel) bool { return m == want })
	}
}

// settleDelayed removes a range of delayed messages, as a relocation does.
func (w *delayWorld) settleDelayed() {
	var ids []entry.MessageID
	w.m.eachDelayed(delayQueue, 0, func(m DelayedMessage) bool {
		if want := w.delayed[len(ids)]; m.Ref != want.ref || m.Due != int64(want.due) || m.Lifetime != want.lifetime {
			w.Fatalf("BROKEN PROMISE: got the delayed message %+v, want %+v", m, want)
		}
		ids = append(ids, m.ID)
		return true
	})
	first := w.random.IntN(len(ids))
	last := first + w.random.IntN(len(ids)-first)
	w.apply(AppendSettle(nil, delayQueue, []entry.Range{{First: ids[first], Last: ids[last]}}))
	w.delayed = slices.Delete(w.delayed, first, last+1)
}

// endDelays cancels or releases a range of delayed messages, as an operator does. The second op finds none.
func (w *delayWorld) endDelays() {
	var ids []entry.MessageID
	w.m.BrowseDelayed(delayQueue, 0, func(m Browsed) bool {
		ids = append(ids, m.ID)
		return true
	})
	cancel, n := w.random.IntN(2) == 0, 1+w.random.IntN(len(ids))
	first := w.random.IntN(len(ids) - n + 1)
	how := ReleaseAll
	if cancel {
		how = CancelAll
	}
	op := AppendEndDelays(nil, delayQueue, how, []entry.Range{{First: 0, Last: FirstDelayed - 1}, {First: ids[first], Last: ids[first+n-1]}})
	w.apply(slices.Concat(op, op))
	var removed []Removed
	if cancel {
		removed = []Removed{{delayQueue, figures.Purged, uint64(n)}}
	} else {
		for _, m := range w.delayed[first : first+n] {
			w.makeReady(m)
		}
	}
	if results := w.fx.Results[0].Ops; results[0].N != uint64(n) || results[1].N != 0 || !slices.Equal(w.fx.Removed, removed) {
		w.Fatalf("got the results %v and the removals %v, want %d messages, then none, and %v", results, w.fx.Removed, n, removed)
	}
	w.delayed = slices.Delete(w.delayed, first, first+n)
}

func (w *delayWorld) check() {
	info, _ := w.m.Queue(delayQueue)
	var due int64
	if len(w.delayed) > 0 {
		due = int64(w.firstDelayed().due)
	}
	if timer, _ := w.d.NextDue(); info.Delayed != uint64(len(w.delayed)) || info.Messages != uint64(len(w.ready)) || info.NextDue != due || timer != due {
		w.Fatalf("BROKEN PROMISE: got %+v and a timer at %d, want %d delayed and %d ready messages, the next due at %d", info, timer, len(w.delayed), len(w.ready), due)
	}
	live, bytes := map[uint64]bool{}, uint64(0)
	for _, m := range slices.Concat(w.delayed, w.ready) {
		live[m.ref.Index], bytes = true, bytes+uint64(m.body)
		if !w.m.Live(m.ref.Index) {
			w.Fatalf("BROKEN PROMISE: the entry of %+v was released", m)
		}
	}
	if w.m.entries.counts.live != len(live) {
		w.Fatalf("%d entries are live, want %d", w.m.entries.counts.live, len(live))
	}
	q := w.m.queues.find(delayQueue)
	if got := q.bodyBytes + q.delayedTotals().bytes; w.settings.LimitsBytes && got != bytes {
		w.Fatalf("the bodies have %d bytes, want %d", got, bytes)
	}
}
