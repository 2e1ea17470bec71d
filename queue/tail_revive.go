package queue

import (
	"maps"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Revive brings back the messages of an earlier state of the same group. A standby needs that after a catch-up,
// because the leader's checkpoint includes removals after the cut. The bodies stay in their entries, so the log must
// still have those. A stream gets back only its readers' offsets. O(messages).
//
// From then on, the cut of the earlier state counts as the cut of t.
func (t *Tail) Revive(earlier *Tail) {
	m := t.machine
	for id, q := range m.queues.byID {
		if q.stream != nil {
			q.stream.offsets = namedNumbers{}
			if from := earlier.machine.queues.find(id); from != nil && from.stream != nil {
				q.stream.offsets = from.stream.offsets
			}
		}
		atCut, existed := earlier.cut.enqueued[id]
		if !existed || atCut != t.cut.enqueued[id] {
			t.grown[id] = true
		}
	}
	t.cut = earlier.cut
	maps.Copy(t.setAside, earlier.setAside)
	for id, from := range earlier.machine.queues.byID {
		if from.stream != nil || from.length() == 0 {
			continue
		}
		to := m.queues.find(id)
		if to == nil {
			to = m.queues.add(id, from.settings)
			to.eachLevel(func(l *Level, base uint64) { l.Last = from.levelOf(base).Last })
			skipLostIDs(to)
		}
		t.grown[id] = t.grown[id] || earlier.grown[id]
		revival{earlier.machine, m, from, to}.run()
	}
}

// revival copies the messages that one queue has lost between two states.
type revival struct {
	earlier, later *Machine
	from, to       *queueState
}

func (v revival) run() {
	renumbered := v.renumbered()
	v.from.messages.each(0, func(id uint64, r record) bool {
		if !hasAt(v.to, id, r) && !renumbered[refOf(r)] {
			v.reviveReady(id, r)
		}
		return true
	})
	if v.from.delayed == nil {
		return
	}
	v.from.delayed.messages.each(0, func(id uint64, r delayedRecord) bool {
		if !hasAt(v.to, id, r.record) && !renumbered[refOf(r.record)] {
			v.reviveDelayed(id, r)
		}
		return true
	})
}

func refOf(r record) entry.Ref { return r.message(0).Ref }

// hasAt reports whether the queue has the record's content under the given id, as a ready or a delayed message.
func hasAt(q *queueState, id uint64, r record) bool {
	own, found := q.messages.get(id)
	if !found && q.delayed != nil {
		var delayed delayedRecord
		delayed, found = q.delayed.messages.get(id)
		own = delayed.record
	}
	return found && refOf(own) == refOf(r)
}

// renumbered returns the ready messages of the later state that the earlier one may have under other ids. Those have
// become due since, or come from the earlier state's tail.
func (v revival) renumbered() map[entry.Ref]bool {
	refs := map[entry.Ref]bool{}
	v.to.messages.each(0, func(id uint64, r record) bool {
		if r.index() <= v.earlier.current.index && !hasAt(v.from, id, r) {
			refs[refOf(r)] = true
		}
		return true
	})
	return refs
}

// reviveReady puts a message back in its place, or at the end of its level if that place is not free.
func (v revival) reviveReady(formerID uint64, r record) {
	q, id := v.to, formerID
	if !q.assigned(id) || q.has(id) {
		l := q.levelOf(id)
		l.Last++
		id = uint64(l.Last)
	}
	if q.arrival == nil { // A checkpoint needs an arrival for a queue whose ids may not follow the log's order.
		q.arrival = &arrival{since: v.later.current.now, complete: true}
		q.eachLevel(func(l *Level, _ uint64) { q.arrival.limits = append(q.arrival.limits, l.Last) })
	}
	q.putRecord(id, r)
	q.bytes += uint64(r.size)
	q.dropped = q.dropped || r.deliveries() == droppedCount
	v.retain(r)
	if q.settings.LimitsBytes && (!q.settings.Revised || v.hasSizeOf(formerID)) {
		q.addBodySize(id, v.from.bodySizeOf(formerID))
	}
	if q.settings.GroupHeader != "" {
		q.setOrderKey(id, v.from.orderKeyOf(formerID))
	}
	if at := v.earlier.entries.expiry(v.from, formerID, r); at != never || q.settings.Expires {
		q.setOwnExpiry(id, at)
	}
	if a := v.from.annotationsOf(formerID); a != "" {
		v.later.annotator.annotate(q, &Op{Number: id, annotations: a}, new(Effects))
	}
}

// hasSizeOf reports whether the earlier state knows the exact size of a ready message's body.
func (v revival) hasSizeOf(id uint64) bool {
	return v.from.settings.LimitsBytes && v.from.settings.Revised && !isUnmeasured(v.from, id)
}

func (v revival) reviveDelayed(formerID uint64, r delayedRecord) {
	if v.to.delayed == nil {
		v.to.delayed = v.later.delays.newDelayed(v.to)
	}
	details, _ := v.from.delayed.details.get(formerID)
	if !v.to.settings.LimitsBytes {
		details.bodySize = 0
	} else if v.to.settings.Revised && details.bodySize == 0 {
		details.bodySize = unmeasuredDelayed
	}
	rank := v.to.rankOf(baseOf(r.rank()))
	v.to.delayed.add(v.to.delayed.last+1, newDelayedRecord(r.record, r.due(), rank), details)
	v.retain(r.record)
}

// retain counts a revived message as a reference to its entry, and restores the entry's time.
func (v revival) retain(r record) {
	entries := &v.later.entries
	entries.retain(r.index(), 1)
	if at := v.earlier.entries.enqueuedAt(r.message(0)); at > 0 && entries.times.lacks(r.index()) {
		entries.times.put(r.index(), at)
	}
}

// RemoveIf removes the messages whose contents meet a condition. A catch-up omits the bodies of the messages that are
// acked while it runs, and a standby may lack the entries with those acks. O(messages).
// REQUIRES: the last applied entry is empty.
func (t *Tail) RemoveIf(condition func(entry.Ref) bool) {
	for _, q := range t.machine.queues.byID {
		var ids []uint64
		check := func(id uint64, r record) bool {
			if condition(refOf(r)) {
				ids = append(ids, id)
			}
			return true
		}
		q.messages.each(0, check)
		if q.delayed != nil {
			q.delayed.messages.each(0, func(id uint64, r delayedRecord) bool { return check(id, r.record) })
		}
		for _, id := range ids {
			t.machine.deleter.remove(q, id, id, new(Effects))
		}
	}
}
