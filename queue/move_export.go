package queue

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// Moving is a leader's view of a queue that moves to or from its group: see move.go. It is valid until the next entry
// is applied.
type Moving struct {
	dispatcher *Dispatcher
	dq         *dispatchQueue
}

// MovingOf returns false if the queue doesn't exist.
func MovingOf(d *Dispatcher, q entry.QueueID) (Moving, bool) {
	dq := d.open(q)
	return Moving{d, dq}, dq != nil
}

// IDs returns the ids that the queue has given out: one range for each priority, and one for the delayed messages.
// Later calls return ranges with the same first ids, so a caller can copy only what each range has gained.
func (mv Moving) IDs() (ids []entry.Range) {
	q := mv.dq.state
	q.eachLevel(func(l *Level, base uint64) {
		if uint64(l.Last) > base {
			ids = append(ids, entry.Range{First: entry.MessageID(base + 1), Last: l.Last})
		}
	})
	if q.delayed != nil && q.delayed.last >= uint64(FirstDelayed) {
		ids = append(ids, entry.Range{First: FirstDelayed, Last: entry.MessageID(q.delayed.last)})
	}
	return ids
}

// Messages returns the first messages in a part of one of the ranges from IDs, at most "limit" of them.
func (mv Moving) Messages(in entry.Range, limit int) (list []Message) {
	add := func(m Message) bool {
		if m.ID > in.Last {
			return false
		}
		list = append(list, m)
		return len(list) < limit
	}
	m, id := mv.dispatcher.machine, mv.dq.state.id
	if in.First >= FirstDelayed {
		m.eachDelayed(id, in.First, func(d DelayedMessage) bool { return add(d.Message) })
	} else {
		m.Each(id, in.First, add)
	}
	return list
}

// HasClaims reports whether Dispatcher.Claim has reserved messages that are still in the queue. O(unacked).
func (mv Moving) HasClaims() (has bool) {
	mv.dq.owners.each(0, func(_ uint64, owner uint32) bool {
		has = owner == settlingAs(figures.Moved)
		return !has
	})
	return has
}

// HasInheritedRoom reports whether the queue's length limit is raised for the messages from a standby's promotion. The
// new group would not know of that, and would drop messages.
func (mv Moving) HasInheritedRoom() bool { return mv.dq.extraRoom().messages > 0 }

// delayedBytes is the least that a delayed message takes in the op HandOver.
const delayedBytes = 3

// StateBytes returns a lower bound for the size of a queue's op HandOver, which also sets the pause of a move. O(1).
func StateBytes(m *Machine, id entry.QueueID) int64 {
	const hashBytes, orderKeyBytes, expiryBytes = 16, 8, 2
	q := m.queues.find(id)
	if q == nil {
		return 0
	}
	size := int64(m.KnownKeys(id)) * hashBytes
	if q.orderKeys != nil {
		size += int64(q.orderKeys.live) * orderKeyBytes
	}
	if q.delayed != nil {
		size += int64(q.delayed.messages.live) * delayedBytes
	}
	switch {
	case q.settings.Expires:
		size += int64(q.messages.live) * expiryBytes
	case q.expirations != nil:
		size += int64(q.expirations.live) * expiryBytes
	}
	return size
}

// Turns returns the consumers that wait for a message, in the order in which they would get one.
func (mv Moving) Turns() (ids []ConsumerID) {
	for _, l := range mv.dq.serviceQueue {
		for c := l.first; c != nil; c = c.next {
			ids = append(ids, c.ID)
		}
	}
	return ids
}

// SetTurns lets the given consumers come first among those of their priority, in the given order.
func (mv Moving) SetTurns(ids []ConsumerID) {
	for _, l := range mv.dq.serviceQueue {
		var others []*consumer
		for c := l.first; c != nil; c = c.next {
			if !slices.Contains(ids, c.ID) {
				others = append(others, c)
			}
		}
		sendToEnd := func(c *consumer) {
			if c != nil && c.list == l {
				c.leaveList()
				l.push(c)
			}
		}
		for _, id := range ids {
			sendToEnd(mv.dispatcher.consumers[id])
		}
		for _, c := range others {
			sendToEnd(c)
		}
	}
}

// Unreported returns the messages that were unacked in the former group, and that no channel has reported to this
// leader. A client may have seen them. REQUIRES: the op HandOver has brought the queue.
func (mv Moving) Unreported() (ids []entry.Range) {
	q := mv.dq.state
	for _, r := range q.arrival.arrivedIDs.Ranges() {
		q.messages.eachIn(uint64(r.First), uint64(r.Last), func(id uint64, _ record) {
			if mv.dq.owners.lacks(id) {
				ids = entry.AppendID(ids, entry.MessageID(id))
			}
		})
	}
	return ids
}

// AppendHandOver appends the op that creates a frozen queue in its new group, with all its state. The messages get
// the contents that were copied with the given epoch. The argument "now" is the group's time.
//
// The op fails with the code Replaced if a content is missing, or if the new group has the queue with messages or
// from a later relocation. Its size doesn't depend on the number of plain messages. It grows by a few bytes for each
// message that expires, is delayed or was requeued, and for each key. It takes O(messages) time.
//
// REQUIRES: the queue is frozen, and all ops that the leader proposed before that are applied.
func (mv Moving) AppendHandOver(dst []byte, copying uint64, now int64) []byte {
	q := mv.dq.state
	var state bytes.Buffer
	out := &blockWriter{w: &state, buf: make([]byte, 0, checkpointBuffer)}
	b := appendTime(binary.AppendUvarint(out.buf, copying), now)
	found := mv.scan()
	b = appendRuns(out, b, found.runs)
	b = mv.appendDelayed(out, b)
	b = mv.arrival().append(out, b)
	for rank := range mv.dq.ranks() {
		l := mv.dq.levelAt(rank)
		// Only this leader knows of the last two marks, so the new group must store them.
		redeliverTo := max(uint64(l.ids.RedeliverTo), l.redeliverUpTo, found.inheritedUpTo[rank])
		for _, id := range [...]uint64{uint64(l.ids.Last), uint64(l.ids.HighWater), redeliverTo} {
			b = binary.AppendUvarint(out.flush(b), id-baseOf(rank))
		}
	}
	b = mv.appendExpiries(out, b)
	sizes, dead := imageOf(q.bodySizes), imageOf(q.deaths)
	b = sizes.append(out, b, appendUvarint32)
	b = append(out.flush(b), 0, 0, 0) // The new leader reports the unacked totals and the consumers' capacity itself.
	b = dead.append(out, b, appendLoggedDeath)
	b = q.received[deadLetters].append(out, b)
	out.write(appendSections(out, b, mv.sections(&found.ages)))

	dst = appendStep(dst, HandOver, q.id, q.fence.epoch)
	return varint.AppendBytes(varint.AppendBytes(dst, q.settings.append(nil)), state.Bytes())
}

// arrival returns the queue's arrival in its new group.
func (mv Moving) arrival() *arrival {
	q := mv.dq.state
	a := &arrival{number: q.fence.epoch, hasEpoch: true, producers: mv.dispatcher.machine.producers.forTakeOver(q)}
	q.eachLevel(func(l *Level, _ uint64) { a.limits = append(a.limits, l.Last) })
	for _, r := range mv.dq.unreadyExcept(pausing) {
		a.arrivedIDs.AddRange(r)
	}
	return a
}

// messageRun is a series of messages with consecutive ids and equal delivery counts.
type messageRun struct {
	entry.Range
	deliveries uint32
}

// scanned is the result of one pass over a queue's messages.
type scanned struct {
	runs          []messageRun
	ages          table[int64] // the new group's queueState.ages
	inheritedUpTo []uint64     // by rank: the highest id that Dispatcher.Inherit has marked as redelivered
}

func (mv Moving) scan() *scanned {
	q, entries := mv.dq.state, &mv.dispatcher.machine.entries
	found := &scanned{ages: table[int64]{pool: &q.pools.times}, inheritedUpTo: make([]uint64, mv.dq.ranks())}
	// Messages of one entry have the same age, unless they have got their ages in another way.
	agesGoByEntry := q.ages == nil && q.delayed == nil
	rank, index, since := -1, uint64(0), int64(0)
	q.messages.each(0, func(id uint64, r record) bool {
		found.addToRuns(entry.MessageID(id), r.deliveries())
		beginsLevel := q.rankOf(id) != rank
		if beginsLevel || r.index() != index || !agesGoByEntry {
			rank, index = q.rankOf(id), r.index()
			at := entries.readySince(q, r.message(id))
			if at > 0 && (beginsLevel || at-since >= ageStep || at < since) {
				since = at
				found.ages.put(id, at)
			}
		}
		if index <= mv.dispatcher.lostUpTo {
			found.inheritedUpTo[rank] = id
		}
		return true
	})
	return found
}

func (s *scanned) addToRuns(id entry.MessageID, deliveries uint32) {
	if n := len(s.runs); n > 0 && s.runs[n-1].Last+1 == id && s.runs[n-1].deliveries == deliveries {
		s.runs[n-1].Last = id
		return
	}
	s.runs = append(s.runs, messageRun{entry.Range{First: id, Last: id}, deliveries})
}

func appendRuns(out *blockWriter, b []byte, runs []messageRun) []byte {
	b = binary.AppendUvarint(out.flush(b), uint64(len(runs)))
	var previous entry.MessageID
	for _, r := range runs {
		b = binary.AppendUvarint(out.flush(b), uint64(r.First-previous))
		b = binary.AppendUvarint(b, uint64(r.Last-r.First))
		b = binary.AppendUvarint(b, uint64(r.deliveries))
		previous = r.Last
	}
	return b
}

// appendExpiries gives each message that can expire an expiry of its own. A queue's TTL counts from the time of the
// message's entry, and the new group has the message in a later one.
func (mv Moving) appendExpiries(out *blockWriter, b []byte) []byte {
	q, entries := mv.dq.state, &mv.dispatcher.machine.entries
	var previousID uint64
	var previous int64
	add := func(id uint64, at int64) bool {
		b = binary.AppendUvarint(out.flush(b), id-previousID)
		b = binary.AppendVarint(b, at-previous)
		previousID, previous = id, at
		return true
	}
	switch {
	case q.settings.Expires:
		q.messages.each(0, func(id uint64, r record) bool { return add(id, entries.expiry(q, id, r)) })
	case q.expirations != nil:
		q.expirations.each(0, add)
	}
	return append(out.flush(b), 0) // No two ids differ by 0.
}

// appendDelayed appends the delayed messages without their places in the log.
func (mv Moving) appendDelayed(out *blockWriter, b []byte) []byte {
	q := mv.dq.state
	b = varint.AppendFlags(out.flush(b), q.delayed != nil)
	if q.delayed == nil {
		return b
	}
	d := q.delayed.snapshot()
	b = binary.AppendUvarint(b, d.last)
	var previous int64
	b = d.messages.append(out, b, func(b []byte, r delayedRecord) []byte {
		b = binary.AppendVarint(b, r.when-previous)
		previous = r.when
		return binary.AppendUvarint(b, uint64(r.deliveries()))
	})
	b = d.details.append(out, b, appendDelayDetails)
	return d.stamps.append(out, b, appendTime)
}

// sections returns the sections of a checkpoint that hold no place in this group's log, and the new ages.
func (mv Moving) sections(ages *table[int64]) (sections []section) {
	for _, s := range mv.dq.state.snapshotSections() {
		if tag := s.tag(); tag != sectionDelayed && tag != sectionFence && tag != sectionAges {
			sections = append(sections, s)
		}
	}
	if ages.live > 0 {
		sections = append(sections, agesSection{imageOf(ages)})
	}
	slices.SortFunc(sections, func(a, b section) int { return cmp.Compare(a.tag(), b.tag()) })
	return sections
}

// agesSection is the image of queueState.ages.
type agesSection struct{ ages tableImage[int64] }

func (agesSection) tag() byte { return sectionAges }

func (s agesSection) append(out *blockWriter, b []byte) []byte {
	return s.ages.append(out, b, appendTime)
}

func (q *queueState) restoreAges(in *blockReader) {
	q.ages = &table[int64]{pool: &q.pools.times}
	readTable(in, q.ages, func(uint64) bool { return true }, in.groupTime)
	if q.arrival == nil || q.ages.live == 0 {
		in.fail("ages")
	}
}
