package queue

import "github.com/mirrormq/mirrormq/internal/model/entry"

// In most queues, the op Requeue only raises a delivery count, on which no rule depends. The message itself is
// committed. So a "prompt" requeue makes it ready at once, and the op follows in a later entry.
//
// Until that op is applied, dispatchQueue.unapplied counts it. The count has two uses:
//
//   - The next delivery adds it to the message's delivery count, and so is marked as redelivered.
//   - The op must not make the message ready a second time. By then the message may await another requeue, such as
//     one that begins a pause.
//
// The op may be lost with this leader. The next leader then delivers nothing until the gateway has submitted it again.
// If that gateway doesn't report, the message is marked as redelivered like all others: see "Redelivery" in doc.go.

// RequeuePromptly is like Dispatcher.Requeue, but makes the messages ready at once if the channel holds them all, and
// their queue allows it. It reports whether they are ready.
//
// REQUIRES: the caller proposes an op Requeue for these ranges, in a submission that is no repeat.
func RequeuePromptly(d *Dispatcher, ch ChannelID, q entry.QueueID, ranges []entry.Range) (areReady bool) {
	taken := d.Requeue(ch, q, ranges)
	dq := d.find(q)
	if dq == nil || taken < entry.Count(ranges) || dq.state.settings.judgesRequeues() {
		return false
	}
	d.owners.endRequeuing(dq, ranges)
	for _, r := range ranges {
		for id := uint64(r.First); id <= uint64(r.Last); id++ {
			dq.unapplied.put(id, dq.unappliedRequeues(id)+1)
		}
	}
	d.queueTouched(q)
	return true
}

// judgesRequeues reports whether the machine must see a requeue before the message's next delivery. A length limit
// counts the unacked messages in the log.
func (s *Settings) judgesRequeues() bool {
	return s.LimitsDeliveries || s.Retry.Enabled() || s.limited()
}

// unappliedRequeues returns the number of a message's prompt requeues whose ops are not applied yet.
func (dq *dispatchQueue) unappliedRequeues(id uint64) uint32 {
	if dq.unapplied.live == 0 {
		return 0
	}
	n, _ := dq.unapplied.get(id)
	return n
}

// takeUnapplied is called with the ranges of an applied requeue. It returns the messages that may have waited for that
// op. The others were requeued promptly: ops are applied in the order of the calls, so the op is their oldest one.
func (dq *dispatchQueue) takeUnapplied(ranges []entry.Range) (awaited []entry.Range) {
	if dq.unapplied.live == 0 {
		return ranges
	}
	for _, r := range ranges {
		rest, last := uint64(r.First), uint64(r.Last)
		for id, n, found := dq.unapplied.next(rest); found && id <= last; id, n, found = dq.unapplied.next(rest) {
			if n > 1 {
				dq.unapplied.put(id, n-1)
			} else {
				dq.unapplied.delete(id)
			}
			if rest < id {
				awaited = append(awaited, entry.Range{First: entry.MessageID(rest), Last: entry.MessageID(id - 1)})
			}
			rest = id + 1
		}
		if rest <= last {
			awaited = append(awaited, entry.Range{First: entry.MessageID(rest), Last: r.Last})
		}
	}
	return awaited
}
