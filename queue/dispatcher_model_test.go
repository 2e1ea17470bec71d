package queue

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"pgregory.net/rapid"
)

// dispatchModel is a slow model of the dispatcher. It keeps each message's owner in a map, and uses
// linear searches. It drives a dispatcher as a broker would: ops are proposed, and applied later in
// the same order.
type dispatchModel struct {
	m              *Machine
	d              *Dispatcher
	fx             Effects
	proposed       [][]byte // pending submissions, oldest first
	given          map[entry.QueueID]map[entry.MessageID]*modelDelivery
	firstTime      map[entry.QueueID]map[entry.MessageID]bool // messages delivered without the redelivered flag
	specs          map[ConsumerID]Consumer
	unwrittenCount map[ConsumerID]uint32
	pauses         map[ConsumerID]int
	unwritten      []Delivery // no-ack deliveries that are not yet written to the client
	prefetches     map[ChannelID]uint32
	suspended      map[ChannelID]bool
	lostAnswers    map[ChannelID]map[entry.QueueID][]entry.MessageID // answers to Get that were lost
	nextID         ConsumerID
	now            int64
	redeliverUpTo  map[entry.QueueID]map[entry.MessageID]entry.MessageID // dispatchLevel.redeliverUpTo of each queue and rank
	checked        map[entry.QueueID]Info                                // each queue's state at the last call of Removable
	removable      map[modelRemoval][]entry.MessageID                    // messages removed since that call
	claimed        map[entry.QueueID][]entry.Range
	// These fields count for each queue, over all leaders: the messages that were published to it, and
	// the removals that the effects have reported.
	published map[entry.QueueID]uint64
	removed   map[entry.QueueID]figures.Removed
}

// modelRemoval groups removed messages by queue and cause.
type modelRemoval struct {
	queue entry.QueueID
	why   Cause
}

type modelDelivery struct {
	consumer  ConsumerID // 0 for a Get
	channel   ChannelID
	counts    bool // the delivery counts towards prefetch limits
	settling  bool
	why       figures.Removal // why the message is settling
	requeuing bool            // this leader has proposed a Requeue; the field settling is then true as well
}

func newDispatchModel(m *Machine, priorities func() uint8) *dispatchModel {
	w := &dispatchModel{m: m, now: 1e9, firstTime: map[entry.QueueID]map[entry.MessageID]bool{}, given: map[entry.QueueID]map[entry.MessageID]*modelDelivery{}}
	w.published, w.removed = map[entry.QueueID]uint64{}, map[entry.QueueID]figures.Removed{}
	w.apply(AppendCreate(nil, 1, Settings{LimitsDeliveries: true, DeliveryLimit: 2, MaxPriority: priorities()}))
	w.apply(AppendCreate(nil, 2, Settings{Expires: true, MessageTTL: 3 * time.Millisecond, MaxPriority: priorities()}))
	w.apply(AppendCreate(nil, 3, Settings{Expires: true, MessageTTL: time.Hour, MaxPriority: priorities(), SingleActive: priorities() > 0}))
	w.apply(AppendCreate(nil, 4, Settings{LimitsLength: true, MaxLength: 6, LimitsBytes: true, MaxBytes: 9, MaxPriority: priorities()}))
	w.apply(AppendCreate(nil, 5, Settings{LimitsLength: true, MaxLength: 8, LimitsBytes: true, MaxBytes: 12, Overflow: RejectPublishDLX, MaxPriority: priorities()}))
	w.lead()
	return w
}

// lead starts the term of a new leader.
func (w *dispatchModel) lead() {
	w.d = NewDispatcher(w.m)
	w.specs, w.unwrittenCount, w.prefetches = map[ConsumerID]Consumer{}, map[ConsumerID]uint32{}, map[ChannelID]uint32{}
	w.pauses, w.unwritten, w.claimed = map[ConsumerID]int{}, nil, map[entry.QueueID][]entry.Range{}
	w.suspended, w.lostAnswers = map[ChannelID]bool{}, map[ChannelID]map[entry.QueueID][]entry.MessageID{}
	w.redeliverUpTo = map[entry.QueueID]map[entry.MessageID]entry.MessageID{}
	w.checked, w.removable = map[entry.QueueID]Info{}, map[modelRemoval][]entry.MessageID{}
	w.d.AdvanceClock(w.now)
	for _, q := range w.m.Queues() {
		w.given[q] = map[entry.MessageID]*modelDelivery{}
		w.checked[q], _ = w.m.Queue(q)
	}
}

// removeInherited finishes the removals of an earlier leader.
func (w *dispatchModel) removeInherited() {
	for _, q := range w.m.Queues() {
		w.removeRequeued(q)
		for _, m := range w.ready(q) {
			if m.Deliveries == droppedCount {
				w.remove(q, m.ID, MaxLength)
			}
		}
	}
}

// removeRequeued removes messages that were requeued too often.
func (w *dispatchModel) removeRequeued(q entry.QueueID) {
	info, _ := w.m.Queue(q)
	for _, m := range w.ready(q) {
		if info.Settings.LimitsDeliveries && m.Deliveries > info.Settings.DeliveryLimit {
			w.remove(q, m.ID, DeliveryLimit)
		}
	}
}

func (w *dispatchModel) remove(q entry.QueueID, id entry.MessageID, why Cause) {
	w.given[q][id] = &modelDelivery{settling: true, why: why.Removal()}
	w.removable[modelRemoval{q, why}] = append(w.removable[modelRemoval{q, why}], id)
}

func (w *dispatchModel) apply(ops []byte) {
	payload := AppendSubmission(AppendBatch(nil, w.now), 0, 0, ops)
	if err := w.m.Apply(w.m.Applied()+1, payload, &w.fx); err != nil {
		panic(err)
	}
}

func (w *dispatchModel) propose(ops []byte) { w.proposed = append(w.proposed, ops) }

// ready returns the messages that have no owner, ascending.
func (w *dispatchModel) ready(q entry.QueueID) (ready []Message) {
	w.m.Each(q, 0, func(m Message) bool {
		if w.given[q][m.ID] == nil {
			ready = append(ready, m)
		}
		return true
	})
	return ready
}

// countUnacked returns how many deliveries count towards limits and match the predicate.
func (w *dispatchModel) countUnacked(is func(*modelDelivery) bool) (n uint32) {
	for _, all := range w.given {
		for _, one := range all {
			if one.counts && !one.settling && is(one) {
				n++
			}
		}
	}
	return n
}

// active returns the queue's oldest consumer.
func (w *dispatchModel) active(q entry.QueueID) (active ConsumerID) {
	for id, c := range w.specs {
		if c.Queue == q && (active == 0 || id < active) {
			active = id
		}
	}
	return active
}

// canReceive reports whether a consumer's limits allow a delivery.
func (w *dispatchModel) canReceive(c Consumer) bool {
	if info, _ := w.m.Queue(c.Queue); info.Settings.SingleActive && w.active(c.Queue) != c.ID {
		return false
	}
	if w.suspended[c.Channel] || w.pauses[c.ID] > 0 || (c.MaxUnwritten > 0 && w.unwrittenCount[c.ID] >= c.MaxUnwritten) {
		return false
	}
	if !c.NoAck && c.Prefetch > 0 && w.countUnacked(func(d *modelDelivery) bool { return d.consumer == c.ID }) >= c.Prefetch {
		return false
	}
	limit := w.prefetches[c.Channel]
	return limit == 0 || w.countUnacked(func(d *modelDelivery) bool { return d.channel == c.Channel }) < limit
}

// deliver checks one delivery of a dispatch and records it.
func (w *dispatchModel) deliver(t *rapid.T, d Delivery) {
	w.check(t, d)
	c, ok := w.specs[d.Consumer]
	if !ok || c.Queue != d.Queue || c.Channel != d.Channel || c.NoAck != d.NoAck {
		t.Fatalf("delivery %+v does not match its consumer %+v", d, c)
	}
	if !w.canReceive(c) {
		t.Fatalf("delivery %+v exceeds the limits of consumer %+v", d, c)
	}
	for _, other := range w.specs {
		shared := w.prefetches[other.Channel] > 0 // A consumer of another queue may be served first.
		if other.Queue == d.Queue && other.Priority > c.Priority && w.canReceive(other) && !shared {
			t.Fatalf("delivery %+v went to %+v, want the higher-priority consumer %+v", d, c, other)
		}
	}
	w.unwrittenCount[c.ID]++
	w.given[d.Queue][d.Message] = &modelDelivery{consumer: c.ID, channel: c.Channel, counts: !c.NoAck, settling: c.NoAck}
	if d.NoAck {
		w.given[d.Queue][d.Message].why = figures.TakenWithoutAck
		w.unwritten = append(w.unwritten, d)
	}
}

func (w *dispatchModel) check(t *rapid.T, d Delivery) {
	w.removeExpired(d.Queue, d.Message)
	ready := w.ready(d.Queue)
	if at, ok := w.m.Expiry(d.Queue, d.Message); ok && at <= w.now && (at != immediately || d.Message <= levelIn(w.checked[d.Queue], d.Message).Last) {
		t.Fatalf("delivery %+v was made at time %d, but the message expired at time %d", d, w.now, at)
	}
	if len(ready) == 0 || ready[0].ID != d.Message {
		t.Fatalf("the delivery is %+v, want the first of the ready messages %v", d, ready)
	}
	m := ready[0]
	info, _ := w.m.Queue(d.Queue)
	level := levelIn(info, m.ID)
	if d.Ref != m.Ref || d.Deliveries != m.Deliveries || d.Redelivered != (m.Deliveries > 0 || m.ID <= max(level.RedeliverTo, w.redeliverUpTo[d.Queue][m.ID>>54])) || m.ID > level.HighWater {
		t.Fatalf("delivery %+v does not match message %+v, or the high-water and redelivery marks of queue %+v", d, m, info)
	}
	if d.Redelivered {
		return
	}
	if w.firstTime[d.Queue] == nil {
		w.firstTime[d.Queue] = map[entry.MessageID]bool{}
	}
	if w.firstTime[d.Queue][d.Message] {
		t.Fatalf("delivery %+v is a repeat, want it marked as redelivered", d)
	}
	w.firstTime[d.Queue][d.Message] = true
}

func (w *dispatchModel) dispatch(t *rapid.T) {
	w.d.DispatchPending(func(d Delivery) { w.deliver(t, d) })
	for _, c := range w.specs {
		if !w.canReceive(c) {
			continue
		}
		if dq := w.d.queues[c.Queue]; dq.awaitsReserve {
			id, _, ok := dq.peek() // An ack that was submitted to an earlier leader may have removed the ready messages.
			if (ok && !w.awaitsReserve(c.Queue, entry.MessageID(id))) || (!ok && len(w.ready(c.Queue)) > 0) {
				t.Fatalf("consumer %+v got nothing, want a delivery or a pending Reserve", c)
			}
			continue
		}
		w.removeExpired(c.Queue, 0)
		if len(w.ready(c.Queue)) > 0 {
			t.Fatalf("consumer %+v got nothing, want one of the ready messages %v", c, w.ready(c.Queue))
		}
	}
	if w.d.NeedsReserve() {
		w.propose(w.d.AppendReserves(nil))
	}
}

// awaitsReserve reports whether a message lies above the high-water mark while a Reserve is
// proposed or requested.
func (w *dispatchModel) awaitsReserve(q entry.QueueID, id entry.MessageID) bool {
	info, _ := w.m.Queue(q)
	mark := levelIn(info, id).HighWater
	return id > mark && (w.d.queues[q].levelOf(uint64(id)).reserved > uint64(mark) || w.d.NeedsReserve())
}

// removeExpired removes expired messages from the head of a queue, and stops before the given id. If
// that id is 0, it removes expired messages from the head of each priority.
func (w *dispatchModel) removeExpired(q entry.QueueID, upto entry.MessageID) {
	done := map[entry.MessageID]bool{}
	for _, m := range w.ready(q) {
		at, ok := w.m.Expiry(q, m.ID)
		rank := m.ID >> 54
		switch stays := !ok || at > w.now; {
		case upto > 0 && (stays || m.ID >= upto):
			return
		case stays || done[rank]:
			done[rank] = true
		default:
			w.remove(q, m.ID, Expired)
		}
	}
}

// levelIn returns the priority level of a message.
func levelIn(info Info, id entry.MessageID) Level {
	return append([]Level{info.Level}, info.Lower...)[id>>54]
}

// settleRemovable settles the messages that Removable reports.
func (w *dispatchModel) settleRemovable(t *rapid.T) {
	got := map[modelRemoval][]entry.MessageID{}
	w.d.Removable(func(q entry.QueueID, why Cause, ranges []entry.Range) {
		at := modelRemoval{q, why}
		for _, r := range ranges {
			for id := r.First; id <= r.Last; id++ {
				got[at] = append(got[at], id)
			}
		}
		slices.Sort(got[at])
		if why == MaxLength && die(t, 2) == 1 { // Simulate slow dead-lettering.
			w.propose(AppendDrop(nil, q, ranges))
			return
		}
		w.propose(AppendSettle(nil, q, ranges))
	})
	for _, q := range w.m.Queues() {
		// While a queue waits for a Reserve, only a dispatch removes its expired messages.
		dq := w.d.queues[q]
		awaitsReserve := dq != nil && dq.awaitsReserve
		late := got[modelRemoval{q, Expired}]
		if !awaitsReserve {
			w.removeExpired(q, 0)
		} else if n := len(late); n > 0 {
			w.removeExpired(q, late[n-1]+1)
		}
		if dq != nil && (!awaitsReserve || dq.nextConsumer() == nil) {
			w.dropHead(q)
		}
		for why := range Cause(causeCount) {
			at := modelRemoval{q, why}
			slices.Sort(w.removable[at])
			if !slices.Equal(got[at], w.removable[at]) {
				t.Fatalf("queue %d: removed the messages %v with cause %v, want %v", q, got[at], why, w.removable[at])
			}
			delete(w.removable, at)
		}
		if !awaitsReserve {
			w.checked[q], _ = w.m.Queue(q)
		}
	}
}

// commit applies the oldest proposal.
func (w *dispatchModel) commit() {
	if len(w.proposed) == 0 {
		return
	}
	ops := w.proposed[0]
	w.proposed = w.proposed[1:]
	ready := make(map[entry.QueueID][]Message)
	for q := range w.given {
		ready[q] = w.ready(q)
	}
	before := w.reasons(ops)
	w.apply(ops)
	for _, q := range w.fx.Deleted {
		if Kind(ops[0]) == DeleteEmpty && len(ready[q]) > 0 {
			panic(fmt.Sprintf("queue %d was deleted although the messages %v were ready", q, ready[q]))
		}
	}
	for _, c := range w.d.Applied(&w.fx) {
		delete(w.specs, c.ID)
	}
	w.countRemoved(ops, before)
	for _, q := range w.fx.Deleted {
		delete(w.given, q)
		for why := range Cause(causeCount) {
			delete(w.removable, modelRemoval{q, why})
		}
		delete(w.firstTime, q)
		for _, c := range w.specs {
			if c.Queue == q {
				panic(fmt.Sprintf("consumer %+v was not cancelled", c))
			}
		}
	}
	for _, c := range w.fx.Requeued {
		for id, one := range w.given[c.Queue] {
			if one.requeuing && within(c.Ranges, id) {
				delete(w.given[c.Queue], id)
			}
		}
		w.removeRequeued(c.Queue)
	}
	for _, r := range w.fx.Overflowed {
		w.remove(r.Queue, r.Message, MaxLength)
	}
	for q, all := range w.given {
		for id := range all {
			if _, ok := w.m.Message(q, id); !ok {
				delete(all, id)
			}
		}
	}
}

// close returns the expected result of CloseChannel.
func (w *dispatchModel) close(ch ChannelID) (changes []Change) {
	for q := entry.QueueID(1); q < 30; q++ {
		var ids []entry.MessageID
		for id, one := range w.given[q] {
			if one.channel == ch && !one.settling {
				one.settling, one.requeuing = true, true
				ids = append(ids, id)
			}
		}
		slices.Sort(ids)
		var ranges []entry.Range
		for _, id := range ids {
			ranges = entry.AppendID(ranges, id)
		}
		if ranges != nil {
			changes = append(changes, Change{q, ranges})
		}
	}
	for id, c := range w.specs {
		if c.Channel == ch {
			delete(w.specs, id)
		}
	}
	delete(w.prefetches, ch)
	delete(w.suspended, ch)
	delete(w.lostAnswers, ch)
	return changes
}

func (w *dispatchModel) compare(t *rapid.T) {
	for _, q := range w.m.Queues() {
		info, _ := w.m.Queue(q)
		ready := uint64(len(w.ready(q)))
		consumers := 0
		for _, c := range w.specs {
			if c.Queue == q {
				consumers++
			}
		}
		if w.d.Ready(q) != ready || w.d.Unacked(q) != info.Messages-ready || w.d.Consumers(q) != consumers {
			t.Fatalf("queue %d: %d ready, %d unacked, %d consumers, want %d, %d, %d", q,
				w.d.Ready(q), w.d.Unacked(q), w.d.Consumers(q), ready, info.Messages-ready, consumers)
		}
		w.checkBalance(t, q, info.Messages)
		dq := w.d.queues[q]
		if dq == nil {
			continue
		}
		dq.owners.check(t.Fatalf)
		dq.requeued.check(t.Fatalf)
		if dq.owners.live != len(w.given[q]) {
			t.Fatalf("queue %d: %d messages have an owner, want %d", q, dq.owners.live, len(w.given[q]))
		}
		upto, except := w.d.PurgeArguments(q)
		purged := func(id entry.MessageID) bool { return id <= upto && !within(except, id) }
		w.m.Each(q, 0, func(m Message) bool {
			if purged(m.ID) != (w.given[q][m.ID] == nil) {
				t.Fatalf("queue %d: a purge up to id %d, except %v, treats message %d wrongly; want exactly the ready messages purged", q, upto, except, m.ID)
			}
			return true
		})
		for rank := range entry.MessageID(len(info.Lower) + 1) {
			if next := levelIn(info, rank<<54).Last + 1; purged(next) {
				t.Fatalf("queue %d: a purge up to id %d, except %v, covers the future id %d; want that id excluded", q, upto, except, next)
			}
		}
	}
}

func TestDispatcherMatchesItsModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newDispatchModel(NewMachine(), func() uint8 { return uint8([]int{0, 0, 2, 5}[die(t, 4)]) })
		t.Repeat(map[string]func(*rapid.T){"act": func(t *rapid.T) {
			for range 10 {
				w.act(t)
				w.settleRemovable(t)
				w.compare(t)
			}
		}})
	})
}

// limits are the values to choose from for consumer and channel limits.
var limits = []uint32{0, 1, 2, 5, 40}

// die rolls a die: it returns a uniformly random number below the given number of sides. The rapid
// library itself draws mostly small integers, which would make some choices nearly impossible.
func die(t *rapid.T, sides int) int {
	u := rapid.Uint32().Draw(t, "die") * 2654435761
	return int(uint64(u) * uint64(sides) >> 32)
}

// dispatchOnly is DispatchPending for one queue.
func (d *Dispatcher) dispatchOnly(q entry.QueueID, fn func(Delivery)) {
	d.removeInherited()
	if dq := d.find(q); dq != nil {
		d.dispatch(dq, fn)
	}
}
