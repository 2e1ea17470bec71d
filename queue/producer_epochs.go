package queue

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A producer retries a publish that was not confirmed. A group remembers the producer's sequence numbers once for all
// its queues, and normally drops a retry whose number it knows. That is wrong for a queue that was relocated to the
// group. The first attempt may have reached this group's other queues, but not the group that had the queue at that
// time. The retry must then still reach the queue.
//
// So each queue has an arrival epoch: the epoch of the op TakeOver that brought it, or 0. Later relocations have
// higher epochs. The epoch of a publish is the highest arrival epoch among its target queues. For each epoch, a
// producer has one window: a record of which of its latest sequence numbers were enqueued. A queue already has a
// publish if the publish's number is
//
//   - in a window whose epoch is at least the queue's arrival epoch, or
//   - in a window that the queue brought along from a former group: see formerProducer.
//
// So a retry reaches exactly the queues that lack the message, wherever they have moved. For example:
//
//  1. Queue A was created in this group, and queue B is in another one. Publish 41 is routed to both, but only this
//     group stores it. Here it names only A, so its number goes into the window of epoch 0.
//  2. B is relocated to this group, with the epoch 7.
//  3. The retry of 41 names A and B, so its epoch is 7. producers.isNew checks the publish as a whole. It searches the
//     windows from epoch 7 on, finds nothing, and lets the publish pass.
//  4. producers.hasPublish checks each queue. For A it searches all epochs, and finds 41. For B it searches from epoch
//     7 on, and in the windows that B has brought along. It finds nothing, so only B stores the message.
//  5. The number goes into the window of epoch 7, so isNew drops any further retry.

// epochWindow is one of a producer's additional windows. producer.window is the window of the epoch 0.
type epochWindow struct {
	windowScope
	dedupWindow
}

// windowScope says which publishes a window records. At most one field is set.
type windowScope struct {
	epoch uint64        // the publishes with this epoch, except those with an op ForEachQueue
	queue entry.QueueID // the publishes to this queue with an op ForEachQueue, of any epoch: see producer_queues.go
}

// isSince reports whether the window belongs to the given epoch or a later one, and not to a single queue.
func (s windowScope) isSince(epoch uint64) bool { return s.queue == 0 && s.epoch >= epoch }

// epochWindowBytes estimates the memory of an epochWindow without its bitmap and checksums.
const epochWindowBytes = 48

func cloneWindows(windows []epochWindow) []epochWindow {
	windows = slices.Clone(windows)
	for i := range windows {
		windows[i].unshare()
	}
	return windows
}

// queueBit returns a queue's bit in producer.targets, the set of queues that the producer may have published to.
// Several queues share a bit.
func queueBit(q entry.QueueID) uint64 { return 1 << (q % 64) }

// epochOf returns the epoch of a publish.
func (qs *queueSet) epochOf(op *Op) (epoch uint64) {
	for i := range op.Queues() {
		if q := qs.find(op.QueueAt(i)); q != nil {
			epoch = max(epoch, q.arrivalEpoch())
		}
	}
	return epoch
}

// hasPublish reports whether q already has a publish, although the publish's other target queues may lack it.
// REQUIRES: producers.isNew has set op.epoch, if the publish has a sequence number.
func (ps *producers) hasPublish(q *queueState, op *Op) bool {
	if op.Sequence == 0 {
		return false
	}
	// First check the window that covers only this queue, if the producer has one.
	if ps.find(op.producer).queueHas(q.id, op) {
		return true
	}
	// If the publish's epoch is 0, so is the arrival epoch of each target queue. producers.isNew has then already
	// searched the windows that apply to q, and has not found the publish.
	if op.epoch == 0 {
		return false
	}
	enqueuedSinceArrival := ps.findEnqueued(op, q.arrivalEpoch()) != nil
	return enqueuedSinceArrival || q.hadInFormerGroup(op)
}

// highest returns the producer's highest sequence number.
func (p *producer) highest() uint64 {
	highest := p.window.highest
	for i := range p.epochWindows {
		highest = max(highest, p.epochWindows[i].highest)
	}
	return highest
}

// below reports whether a sequence number is too old to check.
func (p *producer) below(sequence uint64) bool { return sequence+ProducerWindow <= p.highest() }

// wasEnqueued reports whether the target queues with the given arrival epoch already have a publish. It also
// returns true if the publish is too old to check.
func (p *producer) wasEnqueued(op *Op, epoch uint64) bool {
	if p.below(op.Sequence) {
		return true
	}
	if epoch == 0 && p.window.hasPublish(op) {
		return true
	}
	for i := range p.epochWindows {
		if w := &p.epochWindows[i]; w.isSince(epoch) && w.hasPublish(op) {
			return true
		}
	}
	// The publish may instead be recorded in a separate window for each of its queues.
	return p.allQueuesHave(op)
}

// add records a publish. REQUIRES: !p.below(op.Sequence).
func (p *producer) add(op *Op) {
	for i := range op.Queues() {
		p.targets |= queueBit(op.QueueAt(i))
	}
	switch {
	case op.forEachQueue:
		for i := range op.Queues() {
			p.addToWindow(windowScope{queue: op.QueueAt(i)}, op)
		}
	case op.epoch == 0:
		p.window.addPublish(op)
	default:
		p.addToWindow(windowScope{epoch: op.epoch}, op)
	}
}

// findWindow returns the window of an epoch or of a queue, or nil.
func (p *producer) findWindow(scope windowScope) *epochWindow {
	for i := range p.epochWindows {
		if w := &p.epochWindows[i]; w.windowScope == scope {
			return w
		}
	}
	return nil
}

// addToWindow records a publish in the window of an epoch or of a queue. Before it creates a window, it drops the
// windows whose numbers are all too old to check.
func (p *producer) addToWindow(scope windowScope, op *Op) {
	w := p.findWindow(scope)
	if w == nil {
		isTooOld := func(w epochWindow) bool { return w.highest+ProducerWindow <= op.Sequence }
		p.epochWindows = slices.DeleteFunc(p.epochWindows, isTooOld)
		p.epochWindows = append(p.epochWindows, epochWindow{windowScope: scope})
		w = &p.epochWindows[len(p.epochWindows)-1]
	}
	w.addPublish(op)
}

// appendWindows encodes the producer's windows for a checkpoint.
func (p *producerImage) appendWindows(out *blockWriter, b []byte) []byte {
	windows := p.epochWindows
	if p.window.highest != 0 {
		windows = append([]epochWindow{{dedupWindow: p.window}}, windows...)
	}
	b = binary.AppendUvarint(out.flush(b), uint64(len(windows)))
	for i := range windows {
		b = binary.AppendUvarint(out.flush(b), windows[i].epoch)
		b = binary.AppendUvarint(b, uint64(windows[i].queue))
		b = windows[i].append(out, b)
	}
	return b
}

// restoreWindows reads what appendWindows wrote.
func (p *producer) restoreWindows(in *blockReader, version uint64) {
	for n := in.uvarint(); n > 0 && !in.failed(); n-- {
		var w epochWindow
		w.epoch = in.uvarint()
		if version > 11 {
			w.queue = entry.QueueID(in.uvarint())
		}
		w.restore(in)
		if w.epoch == 0 && w.queue == 0 {
			p.window = w.dedupWindow
		} else {
			p.epochWindows = append(p.epochWindows, w)
		}
	}
	if p.highest() == 0 {
		in.fail("producer without a window")
	}
}

// forTakeOver returns the windows that may hold a publish to q. The op TakeOver brings them to q's next group, so that
// q recognizes a retry there. These are the windows that hasPublish would search for q, so one producer may have
// several elements in the list. Producers that have been idle for producerMemory are left out. The list is sorted by
// key, for a binary search. It takes O(n log n) time for n producers.
func (ps *producers) forTakeOver(q *queueState) (list []formerProducer) {
	now := ps.current.now
	for p := ps.newest; p != nil; p = p.prev {
		if p.mayHavePublishedTo(q) {
			list = p.appendWindowsFor(list, q, now)
		}
	}
	// Pass on the windows that q has brought along from its former groups.
	if a := q.arrival; a != nil {
		for _, p := range a.producers {
			list = append(list, formerProducer{p.key, p.window, now - p.lastSeen(a)})
		}
	}
	list = slices.DeleteFunc(list, func(p formerProducer) bool {
		isEmpty := p.window.highest == 0
		return isEmpty || p.idle >= int64(producerMemory)
	})
	// A link's window also holds a checksum for each publish, and so is large. Drop the oldest such windows if they
	// take too many bytes.
	list = withNewestChecksums(list)
	slices.SortStableFunc(list, func(a, b formerProducer) int { return strings.Compare(a.key, b.key) })
	return list
}

// mayHavePublishedTo reports whether q may have got a publish from the producer.
func (p *producer) mayHavePublishedTo(q *queueState) bool {
	vhost, _, _ := splitProducer([]byte(p.key))
	return p.targets&queueBit(q.id) != 0 && string(vhost) == q.settings.Vhost
}

// appendWindowsFor appends those of the producer's windows that apply to q.
func (p *producer) appendWindowsFor(list []formerProducer, q *queueState, now int64) []formerProducer {
	epoch, idle := q.arrivalEpoch(), now-p.seen
	if epoch == 0 {
		list = append(list, formerProducer{p.key, p.window, idle})
	}
	for _, w := range p.epochWindows {
		if w.queue == q.id || w.isSince(epoch) {
			list = append(list, formerProducer{p.key, w.dedupWindow, idle})
		}
	}
	return list
}

// lastSeen returns the time of the last publish of a producer that has come with the given arrival.
func (p formerProducer) lastSeen(a *arrival) int64 { return a.since - p.idle }

// limitFormer bounds the memory of the producers that relocated queues have brought along from their former groups.
// Together they may take as many bytes as the group's own producers (ps.maxBytes). Above that limit, the least recently
// active ones are forgotten. It takes O(n log n) time for n such producers.
func (ps *producers) limitFormer() {
	cutoff, exceeded := ps.formerCutoff()
	if !exceeded {
		return
	}
	for _, q := range ps.queues.byID {
		a := q.arrival
		if a == nil || len(a.producers) == 0 {
			continue
		}
		kept := slices.Clone(a.producers) // Snapshots share the list.
		kept = slices.DeleteFunc(kept, func(p formerProducer) bool { return p.lastSeen(a) <= cutoff })
		a.producers = slices.Clone(kept) // This frees the unused capacity.
	}
}

// formerCutoff reports whether the former producers exceed ps.maxBytes. If so, they fit again without those that were
// last seen at the time "cutoff" or earlier.
func (ps *producers) formerCutoff() (cutoff int64, exceeded bool) {
	type use struct {
		seen  int64
		bytes int
	}
	var uses []use
	total := 0
	for _, q := range ps.queues.byID {
		if q.arrival == nil {
			continue
		}
		for _, p := range q.arrival.producers {
			bytes := producerBytes + len(p.key) + p.window.size()
			uses = append(uses, use{p.lastSeen(q.arrival), bytes})
			total += bytes
		}
	}
	if total <= ps.maxBytes {
		return 0, false
	}
	slices.SortFunc(uses, func(a, b use) int { return cmp.Compare(a.seen, b.seen) })
	for i := 0; total > ps.maxBytes; i++ {
		cutoff = uses[i].seen
		total -= uses[i].bytes
	}
	return cutoff, true
}

// sweepFormer frees the producers that came with an op TakeOver more than a day ago. It does so only at the first batch
// of each hour (receiptSweep). The argument is the time of the previous batch.
func (ps *producers) sweepFormer(before int64) {
	if ps.current.now/int64(receiptSweep) == before/int64(receiptSweep) {
		return
	}
	for _, q := range ps.queues.byID {
		if q.arrivalEpoch() != 0 {
			q.forgetFormerProducers(ps.current.now)
		}
	}
}
