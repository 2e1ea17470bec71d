package queue

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// keyedContent returns a content whose header "key" has the given value, or is absent if that is nil.
func keyedContent(key any) []byte {
	table := amqp.Table{"other": "x"}
	if key != nil {
		table["key"] = key
	}
	encoded, err := amqp.AppendTable(nil, table)
	must(err)
	return (&entry.Content{Properties: append([]byte{amqp.FlagHeaders >> 8, 0}, encoded...)}).Append(nil)
}

func appendKeyed(ops []byte, key any) []byte {
	content := keyedContent(key)
	return append(AppendEnqueue(ops, []entry.QueueID{1}, len(content)), content...)
}

// orderModel checks order by key in queue 1. It finds a consumer's next message by looking at all
// messages. Each consumer has a channel with the same id. Channel orderGetter only uses Get.
type orderModel struct {
	*side
	t          *testing.T
	random     *rand.Rand
	now        time.Duration
	keys       map[entry.Ref]any
	priorities map[entry.Ref]int
	consumers  map[ChannelID]Consumer
	last       ChannelID
	out        map[entry.MessageID]*orderDelivery // the messages that were delivered or removed
	proposed   []orderProposal
	delivered  int
}

const orderGetter = ChannelID(1)

// orderDelivery is a message that is not ready.
type orderDelivery struct {
	to       ChannelID // 0 if the dispatcher removed the message
	ended    bool      // an op for the message is proposed
	returned bool      // that op is a Requeue
}

type orderProposal struct {
	ops    []byte
	ranges []entry.Range
}

func (w *orderModel) messages() (all []Message) {
	w.m.Each(1, 0, func(m Message) bool {
		all = append(all, m)
		return true
	})
	slices.SortStableFunc(all, func(a, b Message) int { return w.priorities[b.Ref] - w.priorities[a.Ref] })
	return all
}

// next returns the message that a channel must get next, or 0.
func (w *orderModel) next(ch ChannelID) entry.MessageID {
	all, closed, settings := w.messages(), map[any]bool{}, w.m.queues.find(1).settings
	for _, m := range all {
		if o := w.out[m.ID]; o != nil && o.to != 0 && o.to != ch && !(o.returned && w.isOpen(o.to)) {
			closed[w.keys[m.Ref]] = true
		}
	}
	for _, m := range all {
		key, o := w.keys[m.Ref], w.out[m.ID]
		at, expires := w.m.Expiry(1, m.ID)
		switch {
		case o != nil:
			closed[key] = closed[key] || o.returned
		case w.m.queues.find(1).isPaused(uint64(m.ID)):
			closed[key] = true
		case expires && at <= int64(w.now), settings.LimitsDeliveries && m.Deliveries > settings.DeliveryLimit:
		case key == nil || !closed[key]:
			return m.ID
		}
	}
	return 0
}

func (w *orderModel) isOpen(ch ChannelID) bool { return ch == orderGetter || w.consumers[ch].ID != 0 }

// unacked returns the messages that a channel may ack.
func (w *orderModel) unacked(ch ChannelID) (ids []entry.MessageID) {
	for _, id := range slices.Sorted(maps.Keys(w.out)) {
		if o := w.out[id]; o.to == ch && !o.ended {
			ids = append(ids, id)
		}
	}
	return ids
}

func (w *orderModel) propose(ops []byte, ranges []entry.Range, returned bool) {
	w.proposed = append(w.proposed, orderProposal{ops, ranges})
	for _, m := range w.messages() {
		if within(ranges, m.ID) {
			if w.out[m.ID] == nil {
				w.out[m.ID] = &orderDelivery{}
			}
			w.out[m.ID].ended, w.out[m.ID].returned = true, returned
		}
	}
}

func (w *orderModel) commit(n int) {
	for _, p := range w.proposed[:n] {
		w.apply(w.now, p.ops)
		maps.DeleteFunc(w.out, func(id entry.MessageID, _ *orderDelivery) bool { return within(p.ranges, id) })
	}
	w.proposed = w.proposed[n:]
}

func (w *orderModel) receive(d Delivery) {
	if want := w.next(d.Channel); d.Message != want {
		w.t.Fatalf("BROKEN PROMISE: channel %d gets message %s with the key %v, want message %s", d.Channel, named(d.Message), w.keys[d.Ref], named(want))
	}
	w.delivered++
	w.out[d.Message] = (&orderDelivery{to: d.Channel})
	if d.NoAck {
		w.propose(AppendSettle(nil, 1, one(d.Message)), one(d.Message), false)
	}
}

// raiseMark reports whether the dispatcher asked for a higher high-water mark.
func (w *orderModel) raiseMark() bool {
	ops := w.d.AppendReserves(nil)
	if len(ops) > 0 {
		w.apply(w.now, ops)
	}
	return len(ops) > 0
}

// deliverAll dispatches, and checks that no consumer with room is left without a message that it may get.
func (w *orderModel) deliverAll() {
	w.d.AdvanceClock(int64(w.now))
	w.apply(w.now, AppendDue(nil, 1, 100))
	for w.d.DispatchPending(w.receive); w.raiseMark(); {
		w.d.DispatchPending(w.receive)
	}
	for ch, c := range w.consumers {
		if id := w.next(ch); id != 0 && (c.NoAck || len(w.unacked(ch)) < int(c.Prefetch)) {
			w.t.Fatalf("channel %d has room and gets nothing, want message %s", ch, named(id))
		}
	}
	w.d.Removable(func(_ entry.QueueID, _ Cause, ranges []entry.Range) {
		w.propose(AppendSettle(nil, 1, ranges), ranges, false)
	})
}

func (w *orderModel) get() {
	w.deliverAll()
	d, remaining, ok := w.d.Get(1, orderGetter, false)
	for !ok && remaining > 0 && w.raiseMark() {
		d, remaining, ok = w.d.Get(1, orderGetter, false)
	}
	if ok {
		w.receive(d)
	} else if id := w.next(orderGetter); id != 0 || remaining > 0 {
		w.t.Fatalf("Get finds nothing and reports %d messages, want message %s", remaining, named(id))
	}
}

func (w *orderModel) publish() {
	key := []any{nil, "hot", "hot", "hot", "a", "b", "c", "d"}[w.random.IntN(8)]
	priority := 3 + w.random.IntN(4)
	ops := AppendPriority(nil, uint8(priority))
	content := keyedContent(key)
	if w.random.IntN(10) == 0 {
		ops = AppendEnqueueExpiring(ops, time.Duration(1+w.random.IntN(50))*time.Millisecond, []entry.QueueID{1}, len(content))
	} else {
		ops = AppendEnqueue(ops, []entry.QueueID{1}, len(content))
	}
	ops = append(ops, content...)
	end := len(AppendSubmission(AppendBatch(nil, 0), 0, 0, ops))
	w.apply(w.now, ops)
	ref := entry.Ref{Index: w.m.current.index, Offset: uint32(end - len(content)), Size: uint32(len(content))}
	w.keys[ref] = key
	if w.m.queues.find(1).lower != nil {
		w.priorities[ref] = priority
	} else {
		w.priorities[ref] = defaultPriority
	}
}

// replaceLeader starts a new leader from a checkpoint, and reports the unacked messages to it.
func (w *orderModel) replaceLeader() {
	w.commit(len(w.proposed))
	var before, after bytes.Buffer
	must(w.m.Checkpoint(&before))
	w.changeLeader()
	must(w.m.Checkpoint(&after))
	if !bytes.Equal(before.Bytes(), after.Bytes()) {
		w.t.Fatal("the restored machine has another checkpoint, want the same")
	}
	for _, ch := range slices.Sorted(maps.Keys(w.consumers)) {
		must(w.d.Attach(w.consumers[ch]))
	}
	for _, id := range slices.Sorted(maps.Keys(w.out)) {
		w.d.RestoreUnacked(w.consumers[w.out[id].to].ID, w.out[id].to, 1, one(id))
	}
	w.d.Recovered()
}

func (w *orderModel) close(ch ChannelID) {
	delete(w.consumers, ch)
	for _, c := range w.d.CloseChannel(ch) {
		w.propose(AppendRequeue(nil, 1, c.Ranges), c.Ranges, true)
	}
}

func (w *orderModel) act() {
	channels := append(slices.Sorted(maps.Keys(w.consumers)), orderGetter)
	ch := channels[w.random.IntN(len(channels))]
	switch n, unacked := w.random.IntN(100), w.unacked(ch); {
	case n < 22:
		w.publish()
	case n < 55 && len(unacked) > 0:
		ids := one(unacked[w.random.IntN(len(unacked))])
		if n < 45 {
			w.d.Settle(ch, 1, ids)
			w.propose(AppendSettle(nil, 1, ids), ids, false)
		} else {
			w.d.Requeue(ch, 1, ids)
			w.propose(AppendRequeue(nil, 1, ids), ids, true)
		}
	case n < 70:
		w.commit(w.random.IntN(len(w.proposed) + 1))
	case n < 90:
		w.deliverAll()
	case n < 93:
		w.get()
	case n < 96 && len(w.consumers) < 4:
		w.last++
		w.consumers[w.last] = Consumer{ID: ConsumerID(w.last), Channel: w.last, Queue: 1, Prefetch: uint32(1 + w.random.IntN(4)), NoAck: w.random.IntN(12) == 0}
		must(w.d.Attach(w.consumers[w.last]))
	case n < 98 && ch != orderGetter:
		w.commit(len(w.proposed))
		w.close(ch)
	case n == 98:
		w.replaceLeader()
	case w.random.IntN(5) == 0:
		w.commit(len(w.proposed))
		upto, except := w.d.PurgeArguments(1)
		w.apply(w.now, AppendPurge(nil, 1, upto, except))
	}
}

// finish checks that nothing is left behind: all messages can be consumed, and then the index is empty.
func (w *orderModel) finish() {
	for _, ch := range slices.Sorted(maps.Keys(w.consumers)) {
		w.commit(len(w.proposed))
		w.close(ch)
	}
	for round := 0; len(w.messages()) > 0; round++ {
		if round > 10000 {
			w.t.Fatalf("BROKEN PROMISE: %d messages are never delivered", len(w.messages()))
		}
		w.now += time.Millisecond
		w.get()
		for _, id := range w.unacked(orderGetter) {
			w.d.Settle(orderGetter, 1, one(id))
			w.propose(AppendSettle(nil, 1, one(id)), one(id), false)
		}
		w.commit(len(w.proposed))
	}
	dq := w.d.open(1)
	if o := dq.order; len(o.lines)+o.tracked.live+len(o.free)+imageOf(dq.state.orderKeys).count > 0 {
		w.t.Errorf("an empty queue has %d lines and %d tracked messages, want none, and no keys", len(o.lines), o.tracked.live)
	}
}

func TestOrderByKeyMatchesItsModel(t *testing.T) {
	kinds := []Settings{
		{}, {MaxPriority: 6}, {QuorumPriorities: true}, {LimitsLength: true, MaxLength: 8}, {LimitsDeliveries: true, DeliveryLimit: 1},
		{Retry: Retry{AfterFailure: true, Min: 10 * time.Millisecond, Max: 50 * time.Millisecond}},
	}
	for seed := range uint64(18) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			settings := kinds[seed%uint64(len(kinds))]
			settings.GroupHeader = "key"
			w := &orderModel{
				side: sideWith(settings), t: t, random: rand.New(rand.NewPCG(seed, 0)), last: orderGetter,
				keys: map[entry.Ref]any{}, priorities: map[entry.Ref]int{},
				consumers: map[ChannelID]Consumer{}, out: map[entry.MessageID]*orderDelivery{},
			}
			for range 700 {
				w.now += time.Millisecond
				w.act()
			}
			w.finish()
			if w.delivered == 0 {
				t.Error("nothing was delivered, want a run that tests something")
			}
		})
	}
}
