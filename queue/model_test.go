package queue

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// model reimplements Machine as simply as possible, with plain slices and maps.
type model struct {
	applied    uint64
	now        int64
	came       map[uint64]int64 // the time of each entry
	sessions   map[entry.SessionID]uint64
	refused    map[string]bool // refused publishes, keyed by session, sequence and op
	recipients map[entry.SessionID]bool
	queues     map[entry.QueueID]*modelQueue
	// producers lists the producers in the order in which they will be forgotten.
	producers []*modelProducer
	refusing  map[entry.QueueID]bool // the queues that have refused an op of this submission by the rule RefuseIfFull
}

type modelQueue struct {
	settings Settings
	levels   []Level   // one level per priority, highest first
	messages []Message // sorted by id
	expiry   map[entry.MessageID]int64
	unacked  totals
	capacity uint64
}

func newModelQueue(s Settings) *modelQueue {
	q := &modelQueue{settings: s, expiry: map[entry.MessageID]int64{}}
	for rank := range entry.MessageID(s.MaxPriority) + 1 {
		q.levels = append(q.levels, Level{rank << 54, rank << 54, rank << 54})
	}
	return q
}

// level returns the priority level to which a message id belongs.
func (q *modelQueue) level(id entry.MessageID) *Level {
	if rank := int(id >> 54); rank < len(q.levels) {
		return &q.levels[rank]
	}
	return &q.levels[0]
}

// enqueue inserts a message after all messages of the same or a higher priority.
func (q *modelQueue) enqueue(ref entry.Ref, priority uint8) entry.MessageID {
	l := &q.levels[len(q.levels)-1-min(int(priority), len(q.levels)-1)]
	l.Last++
	q.messages = append(q.messages, Message{ID: l.Last, Ref: ref})
	slices.SortFunc(q.messages, func(a, b Message) int { return cmp.Compare(a.ID, b.ID) })
	return l.Last
}

func newModel() *model {
	return &model{came: map[uint64]int64{}, sessions: map[entry.SessionID]uint64{}, refused: map[string]bool{}, recipients: map[entry.SessionID]bool{}, queues: map[entry.QueueID]*modelQueue{}}
}

// modelOp is an op before it is encoded.
type modelOp struct {
	kind     Kind
	queue    entry.QueueID
	queues   []entry.QueueID
	content  string
	ranges   []entry.Range
	upto     entry.MessageID
	ifEmpty  bool
	settings Settings
	session  entry.SessionID
	lifetime time.Duration
	producer string // set for an enqueue with a sequence
	user     string // the producer's user
	sequence uint64
	messages int64
	bytes    int64
	capacity uint64
	priority uint8
	rule     LimitRule
}

func (o modelOp) append(dst []byte) []byte {
	if o.sequence > 0 {
		dst = AppendProducerSequence(dst, "/", o.user, []byte(o.producer), o.sequence)
	}
	dst = AppendLimitRule(dst, o.rule)
	if o.priority > 0 {
		dst = AppendPriority(dst, o.priority)
	}
	switch o.kind {
	case Enqueue:
		return append(AppendEnqueue(dst, o.queues, len(o.content)), o.content...)
	case EnqueueExpiring:
		return append(AppendEnqueueExpiring(dst, o.lifetime, o.queues, len(o.content)), o.content...)
	case Settle:
		return AppendSettle(dst, o.queue, o.ranges)
	case Requeue:
		return AppendRequeue(dst, o.queue, o.ranges)
	case Create:
		return AppendCreate(dst, o.queue, o.settings)
	case Configure:
		return AppendConfigure(dst, o.queue, o.settings)
	case Delete:
		return AppendDelete(dst, o.queue, o.ifEmpty)
	case DeleteEmpty:
		return AppendDeleteEmpty(dst, o.queue, o.ranges)
	case Drop:
		return AppendDrop(dst, o.queue, o.ranges)
	case Purge:
		return AppendPurge(dst, o.queue, o.upto, o.ranges)
	case Reserve:
		return AppendReserve(dst, o.queue, o.upto)
	case MarkRedelivered:
		return AppendMarkRedelivered(dst, o.queue)
	case ReportUnacked:
		return appendReportUnacked(dst, o.queue, o.messages, o.bytes, o.capacity)
	case AddRecipient:
		return AppendAddRecipient(dst, o.session)
	case RemoveRecipient:
		return AppendRemoveRecipient(dst, o.session)
	}
	panic(o.kind)
}

func (o modelOp) enqueues() bool { return o.kind == Enqueue || o.kind == EnqueueExpiring }

// setExpiry records when a message expires.
func (q *modelQueue) setExpiry(id entry.MessageID, o modelOp, now int64) bool {
	var lifetimes []time.Duration
	if q.settings.Expires {
		lifetimes = append(lifetimes, q.settings.MessageTTL)
	}
	if o.kind == EnqueueExpiring {
		lifetimes = append(lifetimes, o.lifetime)
	}
	if len(lifetimes) == 0 {
		return false
	}
	q.expiry[id] = now + int64(slices.Min(lifetimes))
	if slices.Min(lifetimes) == 0 {
		q.expiry[id] = immediately
	}
	return true
}

type modelSubmission struct {
	session entry.SessionID
	seq     uint64
	ops     []modelOp
}

// encode returns the encoded batch and the location of each message's content.
func encode(now int64, subs []modelSubmission) (payload []byte, contents []entry.Ref) {
	payload = AppendBatch(nil, now)
	for _, s := range subs {
		var ops []byte
		var at []entry.Ref
		for _, o := range s.ops {
			ops = o.append(ops)
			if o.enqueues() {
				at = append(at, entry.Ref{Offset: uint32(len(ops) - len(o.content)), Size: uint32(len(o.content))})
			}
		}
		payload = AppendSubmission(payload, s.session, s.seq, ops)
		for _, r := range at {
			r.Offset += uint32(len(payload) - len(ops))
			contents = append(contents, r)
		}
	}
	return payload, contents
}

func within(ranges []entry.Range, id entry.MessageID) bool {
	return slices.ContainsFunc(ranges, func(r entry.Range) bool { return r.First <= id && id <= r.Last })
}

func (w *model) live() map[uint64]bool {
	all := map[uint64]bool{}
	for _, q := range w.queues {
		for _, m := range q.messages {
			all[m.Ref.Index] = true
		}
	}
	return all
}

// apply is the model of Machine.Apply. It returns the expected effects.
func (w *model) apply(index uint64, now int64, subs []modelSubmission, contents []entry.Ref) Effects {
	var fx Effects
	before := w.live()
	before[index] = true
	w.applied, w.now = index, max(w.now, now)
	w.came[index] = w.now
	w.forget()
	for _, s := range subs {
		r := Result{Session: s.session, Seq: s.seq}
		w.refusing = map[entry.QueueID]bool{}
		if last, known := w.sessions[s.session]; known && s.seq <= last {
			r.Duplicate = true
		} else if s.session != 0 {
			w.sessions[s.session] = s.seq
		}
		for i, o := range s.ops {
			var ref entry.Ref
			if o.enqueues() {
				ref, contents = contents[0], contents[1:]
				ref.Index = index
			}
			if o.enqueues() && !w.isNew(i, o, &r, &fx) {
				continue
			}
			if r.Duplicate {
				w.repeatResult(i, o, &r)
				continue
			}
			w.applyOp(i, o, ref, &r, &fx)
		}
		fx.Results = append(fx.Results, r)
	}
	after := w.live()
	for i := range before {
		if !after[i] {
			fx.Released = append(fx.Released, i)
		}
	}
	slices.Sort(fx.Released)
	return fx
}

func (w *model) applyOp(ordinal int, o modelOp, ref entry.Ref, r *Result, fx *Effects) {
	say := func(code Code, n int) {
		r.Ops = append(r.Ops, OpResult{Op: ordinal, Kind: o.kind, Code: code, N: uint64(n)})
	}
	touch := func(id entry.QueueID) {
		if !slices.Contains(fx.Touched, id) {
			fx.Touched = append(fx.Touched, id)
		}
	}
	q := w.queues[o.queue]
	switch {
	case o.enqueues() && w.full(o):
		w.overflow(ordinal, o, ref, r, fx)
	case o.enqueues():
		if slices.ContainsFunc(o.queues, func(id entry.QueueID) bool { return w.queues[id] != nil }) {
			w.remember(o)
		} else if len(o.queues) > 0 {
			say(NoQueue, 0)
		}
		for _, id := range o.queues {
			if q := w.queues[id]; q != nil {
				w.put(id, o, ref, fx)
			}
		}
	case o.kind == ReportUnacked && q != nil:
		q.unacked, q.capacity = q.unacked.plus(o.messages, o.bytes), o.capacity
		fx.Unacked = append(fx.Unacked, UnackedChange{o.queue, o.messages, o.bytes})
	case o.kind == AddRecipient:
		w.recipients[o.session] = true
	case o.kind == RemoveRecipient:
		delete(w.recipients, o.session)
	case o.kind == MarkRedelivered:
		for id, q := range w.queues {
			if o.queue == 0 || o.queue == id {
				for i := range q.levels {
					l := &q.levels[i]
					l.RedeliverTo = max(l.RedeliverTo, min(l.HighWater, l.Last))
				}
			}
		}
	case o.kind == Create && q != nil:
		say(Exists, 0)
	case o.kind == Create:
		w.queues[o.queue] = newModelQueue(o.settings)
		fx.Created = append(fx.Created, o.queue)
	case q == nil:
		if o.kind == Delete || o.kind == DeleteEmpty || o.kind == Purge {
			say(NoQueue, 0)
		}
	case o.kind == Configure:
		priorities := q.settings.MaxPriority
		q.settings = o.settings
		q.settings.MaxPriority = priorities
		fx.Configured = append(fx.Configured, o.queue)
		touch(o.queue)
	case o.kind == Settle:
		q.subtractUnacked(o.ranges, true)
		n := len(q.messages)
		q.messages = slices.DeleteFunc(q.messages, func(m Message) bool { return within(o.ranges, m.ID) })
		fx.Settled = append(fx.Settled, Change{o.queue, o.ranges})
		fx.settledCounts = append(fx.settledCounts, uint64(n-len(q.messages)))
		touch(o.queue)
	case o.kind == Requeue:
		for i, m := range q.messages {
			for _, r := range o.ranges { // a repeated range counts twice
				if r.First <= m.ID && m.ID <= r.Last && m.Deliveries != droppedCount {
					if q.settings.Refuses() {
						q.unacked = q.unacked.minus(1, q.bodySize(m))
					}
					q.messages[i].Deliveries++
				}
			}
		}
		fx.Requeued = append(fx.Requeued, Change{o.queue, o.ranges})
		touch(o.queue)
	case o.kind == Drop:
		for i, m := range q.messages {
			if within(o.ranges, m.ID) {
				q.messages[i].Deliveries = droppedCount
			}
		}
	case o.kind == Delete && o.ifEmpty && len(q.messages) > 0:
		say(NotEmpty, len(q.messages))
	case o.kind == DeleteEmpty && slices.ContainsFunc(q.messages, func(m Message) bool { return !within(o.ranges, m.ID) }):
		say(NotEmpty, len(q.messages))
	case o.kind == Delete, o.kind == DeleteEmpty:
		say(OK, len(q.messages))
		fx.noteRemoved(o.queue, figures.Purged, uint64(len(q.messages)))
		delete(w.queues, o.queue)
		fx.Deleted = append(fx.Deleted, o.queue)
	case o.kind == Purge:
		n := len(q.messages)
		q.messages = slices.DeleteFunc(q.messages, func(m Message) bool { return m.ID <= o.upto && !within(o.ranges, m.ID) })
		say(OK, n-len(q.messages))
		fx.noteRemoved(o.queue, figures.Purged, uint64(n-len(q.messages)))
		fx.Purged = append(fx.Purged, Purged{o.queue, o.upto, sortedRanges(o.ranges)})
		touch(o.queue)
	case o.kind == Reserve:
		l := q.level(o.upto)
		l.HighWater = max(l.HighWater, o.upto)
		touch(o.queue)
	}
}

// put adds a message to a queue.
func (w *model) put(id entry.QueueID, o modelOp, ref entry.Ref, fx *Effects) *Message {
	q := w.queues[id]
	newest := q.enqueue(ref, o.priority)
	if !slices.Contains(fx.Touched, id) {
		fx.Touched = append(fx.Touched, id)
	}
	if q.setExpiry(newest, o, w.now) && !slices.Contains(fx.Expiring, id) {
		fx.Expiring = append(fx.Expiring, id)
	}
	return &q.messages[slices.IndexFunc(q.messages, func(m Message) bool { return m.ID == newest })]
}

func sortedRanges(ranges []entry.Range) []entry.Range {
	ranges = slices.Clone(ranges)
	slices.SortFunc(ranges, func(a, b entry.Range) int { return int(int64(a.First) - int64(b.First)) })
	return ranges
}

// print normalizes and formats effects for comparison. Effects.Released may be in any order. The
// other lists may contain a queue twice if the queue is recreated with the same id, which happens
// only in this test.
func (fx *Effects) print() string {
	released := slices.Sorted(slices.Values(fx.Released))
	once := func(queues []entry.QueueID) (named []entry.QueueID) {
		for _, q := range queues {
			if !slices.Contains(named, q) {
				named = append(named, q)
			}
		}
		return named
	}
	return fmt.Sprintf("results %+v\ntouched %v expiring %v created %v deleted %v released %v\nsettled %v %v requeued %v purged %v duplicates %d too old %v overflowed %v unacked %v configured %v removed %v",
		fx.Results, once(fx.Touched), once(fx.Expiring), fx.Created, fx.Deleted, released, fx.Settled, fx.settledCounts, fx.Requeued, fx.Purged, fx.Duplicates, fx.TooOld, fx.Overflowed, fx.Unacked, fx.Configured, fx.Removed)
}

// compare compares the machine's state with the model's.
func (w *model) compare(fail func(string, ...any), m *Machine) {
	if m.Applied() != w.applied || m.Now() != w.now {
		fail("the machine has applied entry %d at time %d, want %d at %d", m.Applied(), m.Now(), w.applied, w.now)
	}
	if got, want := slices.Sorted(maps.Keys(m.sessions.byID)), slices.Sorted(maps.Keys(w.sessions)); !slices.Equal(got, want) {
		fail("sessions %v, want %v", got, want)
	}
	if got, want := m.Recipients(), slices.Sorted(maps.Keys(w.recipients)); !slices.Equal(got, want) {
		fail("recipients %v, want %v", got, want)
	}
	for id, seq := range w.sessions {
		if got, _, _ := m.Session(id); got != seq {
			fail("session %d is at sequence %d, want %d", id, got, seq)
		}
	}
	if got, want := m.Queues(), slices.Sorted(maps.Keys(w.queues)); !slices.Equal(got, want) {
		fail("queues %v, want %v", got, want)
	}
	for id, q := range w.queues {
		var size uint64
		for _, msg := range q.messages {
			size += uint64(msg.Ref.Size)
		}
		info, _ := m.Queue(id)
		want := Info{ID: id, Settings: q.settings, Messages: uint64(len(q.messages)), Bytes: size, Level: q.levels[0], Lower: q.levels[1:]}
		if fmt.Sprint(info) != fmt.Sprint(want) {
			fail("queue %+v, want %+v", info, want)
		}
		var got []Message
		m.Each(id, 0, func(msg Message) bool { got = append(got, msg); return true })
		if !slices.Equal(got, q.messages) {
			fail("queue %d: messages %v, want %v", id, got, q.messages)
		}
		for _, msg := range q.messages {
			if got, ok := m.Message(id, msg.ID); !ok || got != msg {
				fail("message %v, want %v", got, msg)
			}
			if came, at := w.came[msg.Ref.Index], m.EnqueuedAt(msg); came >= ageStep && (at > came || came-at >= ageStep) {
				fail("queue %d: message %d was enqueued at %d, want %d", id, msg.ID, at, came)
			}
			at, expires := m.Expiry(id, msg.ID)
			if want, ok := q.expiry[msg.ID]; ok != expires || (ok && at != want) {
				fail("queue %d: message %d expires at %d, want %d", id, msg.ID, at, want)
			}
		}
		m.queues.byID[id].check(fail)
		if s := m.queues.byID[id]; s.unacked != q.unacked || s.capacity != q.capacity {
			fail("queue %d: unacked %v, capacity %d, want %v and %d", id, s.unacked, s.capacity, q.unacked, q.capacity)
		}
	}
	w.compareProducers(fail, m)
	m.entries.counts.check(fail)
	m.entries.times.check(fail)
	m.entries.times.each(0, func(index uint64, _ int64) bool {
		if !m.Live(index) {
			fail("entry %d has a timestamp but no message", index)
		}
		return true
	})
	live := w.live()
	if m.entries.counts.live != len(live) {
		fail("%d live entries, want %d", m.entries.counts.live, len(live))
	}
	for index := range live {
		if !m.Live(index) {
			fail("entry %d is not live, although the model has a message in it", index)
		}
	}
}

// lifetimes holds the message TTLs to choose from.
var lifetimes = []time.Duration{0, time.Millisecond, 2 * time.Millisecond, 2 * time.Millisecond, 7 * time.Millisecond, time.Hour}

// check checks the invariants of the machine's tables.
func (q *queueState) check(fail func(string, ...any)) {
	q.messages.check(fail)
	if q.bodySizes != nil {
		q.bodySizes.check(fail)
	}
	sum := uint64(0)
	q.messages.each(0, func(id uint64, r record) bool {
		if _, ok := q.bodySizeIn(id); ok != q.settings.LimitsBytes {
			fail("queue %d, message %d: body size recorded = %v, want true if and only if the queue has a byte limit", q.id, id, ok)
		}
		sum += uint64(q.bodySizeOf(id))
		return true
	})
	if q.bodyBytes != sum || (q.bodySizes != nil && q.bodySizes.live != q.messages.live) {
		fail("queue %d has %d body bytes, want %d", q.id, q.bodyBytes, sum)
	}
	if q.expirations == nil {
		return
	}
	q.expirations.check(fail)
	q.expirations.each(0, func(id uint64, _ int64) bool {
		if _, ok := q.messages.get(id); !ok {
			fail("queue %d: message %d is gone but still has an expiry time", q.id, id)
		}
		return true
	})
}

func restored(t interface {
	Helper()
	Fatalf(string, ...any)
}, m *Machine) *Machine {
	t.Helper()
	var first, second bytes.Buffer
	if err := m.Checkpoint(&first); err != nil {
		t.Fatalf("checkpoint: %v", err)
	}
	again, err := Restore(bytes.NewReader(first.Bytes()))
	if err != nil {
		t.Fatalf("restore: %v", err)
	}
	if err := again.Checkpoint(&second); err != nil || !bytes.Equal(first.Bytes(), second.Bytes()) {
		t.Fatalf("a checkpoint of the restored machine differs: %v", err)
	}
	return again
}
