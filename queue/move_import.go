package queue

import (
	"container/heap"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// handOver applies one op HandOver: see Moving.AppendHandOver.
type handOver struct {
	machine *Machine
	in      *blockReader

	contents *queueState // the copied contents
	runs     []messageRun
	delayed  *movedDelays // nil if the queue has never had a delayed message
}

// movedDelays are a moved queue's delayed messages.
type movedDelays struct {
	last     uint64
	messages []movedDelay
	details  table[delayDetails]
	stamps   table[int64]
}

type movedDelay struct {
	id         uint64
	when       int64 // delayedRecord.when, on this group's clock
	deliveries uint64
}

// applyHandOver first checks all that can refuse the op, and only then changes the machine.
func applyHandOver(m *Machine, ordinal int, op *Op, fx *Effects) error {
	settings, err := op.Settings()
	if err != nil {
		return err
	}
	h := &handOver{machine: m, in: &blockReader{fields: varint.NewReader(op.arrival)}}
	copying := h.readHead()
	h.readRuns()
	h.readDelayed()
	if op.Number == 0 || settings.Stream.Enabled() {
		h.in.fail("queue that moves")
	}
	if h.in.failed() {
		return h.in.done()
	}
	old := m.queues.find(op.Queue)
	isOccupied := old != nil && (old.fence.epoch >= op.Number || !old.mayBeVacated())
	if isOccupied || !h.findContents(op.Queue, copying) {
		m.checkEpoch(ordinal, op, fx)
		return nil
	}
	if old != nil {
		m.deleter.vacate(old, fx)
	}
	q := m.queues.add(op.Queue, settings)
	h.takeContents(q, fx)
	h.restoreState(q)
	q.fence = fence{epoch: op.Number, sealed: true, frozen: true}
	m.receipts.count(q, 1)
	m.producers.limitFormer()
	fx.Created = append(fx.Created, q.id)
	fx.HandedOver = append(fx.HandedOver, q.id)
	return h.in.done()
}

// readHead returns the epoch of the copying, and makes the reader convert times to this group's clock. The time that
// the op has taken to come here doesn't count for the queue, so nothing expires or becomes due early.
func (h *handOver) readHead() (copying uint64) {
	copying = h.in.uvarint()
	ahead := h.machine.current.now - max(h.in.time(), 0)
	h.in.shift = (ahead/millisecond + 1) * millisecond
	return copying
}

func (h *handOver) readRuns() {
	previous := uint64(0)
	for range h.in.uvarint() {
		gap := h.in.atMost(maxMessage - previous)
		first := previous + gap
		previous = first + h.in.atMost(maxMessage-first)
		deliveries := uint32(h.in.atMost(maxDeliveries))
		if h.in.failed() || gap == 0 {
			h.in.fail("messages that move")
			return
		}
		h.runs = append(h.runs, messageRun{entry.Range{First: entry.MessageID(first), Last: entry.MessageID(previous)}, deliveries})
	}
}

func (h *handOver) readDelayed() {
	in := h.in
	if !in.flag() {
		return
	}
	d := &movedDelays{last: in.atMost(maxDelayedID)}
	h.delayed = d
	shift := in.shift / millisecond
	id, when := uint64(0), int64(0)
	count := in.next().Count(delayedBytes)
	d.messages = make([]movedDelay, 0, count)
	for range count {
		gap := in.atMost(d.last - id)
		id += gap
		when += decodeZigzag(in.uvarint())
		r := delayedRecord{when: when}
		moved := newDelayedRecord(record{}, min(max(r.due()+shift, 1), lastMillisecond), r.rank())
		d.messages = append(d.messages, movedDelay{id, moved.when, in.atMost(maxDeliveries - 1)})
		if in.failed() || gap == 0 || id < uint64(FirstDelayed) {
			in.fail("delayed messages that move")
			return
		}
	}
	anyKey := func(uint64) bool { return true }
	d.details.pool, d.stamps.pool = new(pool[delayDetails]), &h.machine.pools.times
	readTable(in, &d.details, anyKey, func() delayDetails { return readDelayDetails(in) })
	readTable(in, &d.stamps, anyKey, func() int64 { return min(max(in.time()+shift, 1), lastMillisecond) })
	if d.last < uint64(FirstDelayed)-1 {
		in.fail("last delayed id")
	}
}

// findContents reports whether the group has the content of each message.
func (h *handOver) findContents(id entry.QueueID, copying uint64) bool {
	c := h.machine.copies.held.find(id)
	if c == nil || c.fence.epoch != copying {
		return len(h.runs) == 0 && (h.delayed == nil || len(h.delayed.messages) == 0)
	}
	h.contents = c
	for _, r := range h.runs {
		found := uint64(0)
		c.messages.eachIn(uint64(r.First), uint64(r.Last), func(uint64, record) { found++ })
		if found != uint64(r.Last-r.First)+1 {
			return false
		}
	}
	if h.delayed == nil {
		return true
	}
	// A checkpoint needs the delayed messages in the order of the log.
	index := uint64(0)
	for _, d := range h.delayed.messages {
		r, found := c.messages.get(d.id)
		if !found || r.index() < index {
			return false
		}
		index = r.index()
	}
	return true
}

// takeContents makes the copied contents the queue's messages, and drops those whose messages have left meanwhile. It
// takes the table over as it is, because a queue may have millions of messages.
func (h *handOver) takeContents(q *queueState, fx *Effects) {
	m := h.machine
	if h.contents != nil {
		q.messages, q.bytes = h.contents.messages, h.contents.bytes
		m.copies.held.remove(q.id)
	}
	if h.delayed != nil {
		h.takeDelayed(q)
	}
	kept := make([]entry.Range, 0, len(h.runs))
	for _, r := range h.runs {
		kept = append(kept, r.Range)
		if r.deliveries == 0 {
			continue
		}
		q.dropped = q.dropped || r.deliveries == droppedCount
		q.updateRecords(r.Range, func(_ uint64, one *record) bool {
			one.place = packPlace(one.index(), uint64(r.deliveries))
			return true
		})
	}
	var gone []entry.Range
	eachGap(kept, maxDelayedID, func(r entry.Range) { gone = append(gone, r) })
	m.entries.removeRanges(q, gone, fx)
}

// takeDelayed moves the records of the delayed messages from q.messages to q.delayed. Their entries keep their counts.
// REQUIRES: findContents has found them all.
func (h *handOver) takeDelayed(q *queueState) {
	dl := &h.machine.delays
	d := dl.newDelayed(q)
	q.delayed, d.stamps = d, h.delayed.stamps
	rest := h.delayed.messages
	take := func(id uint64, r record) {
		moved := rest[0]
		rest = rest[1:]
		q.bytes -= uint64(r.size)
		r.place = packPlace(r.index(), moved.deliveries)
		message := delayedRecord{record: r, when: moved.when}
		if !message.validIn(q) {
			h.in.fail("priority of a delayed message")
		}
		details, _ := h.delayed.details.get(id)
		dl.noteCrowded(r.index(), r.offset)
		d.addUnsorted(id, message, details)
	}
	for len(rest) > 0 { // Deleting the ids one by one would shrink each chunk several times.
		q.messages.deleteRange(rest[0].id, endOfRun(rest), take)
	}
	heap.Init(&d.earliest)
	d.skipTo(h.delayed.last)
}

// endOfRun returns the last of the consecutive ids with which a list begins.
func endOfRun(messages []movedDelay) uint64 {
	last := messages[0].id
	for _, m := range messages[1:] {
		if m.id != last+1 {
			break
		}
		last = m.id
	}
	return last
}

// restoreState reads the rest of the op, most of which has the form of a checkpoint.
func (h *handOver) restoreState(q *queueState) {
	in := h.in
	q.arrival = q.restoreArrival(in)
	q.arrival.since = h.machine.current.now
	q.restoreLevels(in)
	for _, r := range h.runs {
		if q.rankOf(uint64(r.First)) != q.rankOf(uint64(r.Last)) || !q.assigned(uint64(r.First)) || !q.assigned(uint64(r.Last)) {
			in.fail("id of a message that moves")
		}
	}
	h.restoreExpiries(q)
	q.restoreBodySizes(in)
	q.restoreDeaths(in)
	q.received[deadLetters].restore(in)
	h.machine.restoreSections(in, q)
}

// restoreExpiries reads what Moving.appendExpiries wrote.
func (h *handOver) restoreExpiries(q *queueState) {
	id, at := uint64(0), int64(0)
	for gap := h.in.uvarint(); gap > 0; gap = h.in.uvarint() {
		id += gap
		at += decodeZigzag(h.in.uvarint())
		if h.in.failed() || at <= 0 || !q.has(id) {
			h.in.fail("expiry of a message that moves")
			return
		}
		q.setOwnExpiry(id, h.in.shifted(at))
	}
}

// groupTime reads a time on the clock of the group that has written it, and returns it on this group's clock.
func (in *blockReader) groupTime() int64 { return in.shifted(in.time()) }

func (in *blockReader) shifted(at int64) int64 {
	switch {
	case at <= immediately || at == never: // These values are no times.
		return at
	case in.shift > 0 && at > never-in.shift:
		return never
	}
	return max(at+in.shift, immediately+1)
}
