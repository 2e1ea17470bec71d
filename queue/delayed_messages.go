package queue

import (
	"container/heap"
	"time"
)

// delayedMessages holds the messages of a queue that are not due yet. A message costs 28 bytes,
// and about 3 more for the heap.
//
// The table is in log order, not in the order of the due times. So it is dense whatever the delays
// are, and checkpoints, backups and relocations read it like the ready messages. To find the message that is due
// next, the ids are divided into blocks of delayBlock, and a small heap holds the earliest message of each block.
//
// The heap can drop only its top element, so obsolete elements stay until they reach the top. Suppose that a new block
// gets the messages A, B and C, which are due at 50, 20 and 70:
//
//	event    heap after it   reason
//	add A    A               A begins the block
//	add B    B A             B is due before the rest of its block
//	add C    B A             C is not the block's earliest message
//	take B   A A             the search of the block lists A again, and B is popped
//	take A   C               the search lists C, and both elements of A are popped
type delayedMessages struct {
	last     uint64               // the id of the newest message, or FirstDelayed-1
	messages table[delayedRecord] // key: the message's id
	details  table[delayDetails]  // only for the messages that have any
	// stamps maps the due times that senders asked for (Delay.Stamp) to due times on the group's clock, in
	// milliseconds. That keeps messages with equal stamps in order: see delayer.dueOf.
	stamps table[int64]
	// readySince holds the times at which messages became ready, until they leave the queue. The key
	// is the id that the message got then.
	readySince table[int64]

	// The remaining fields are derived from the tables.
	bytes, bodyBytes uint64
	unmeasured       int // the number of messages with the size unmeasuredDelayed
	// Invariant: the heap lists the earliest message of each block of ids, and the message at the top of the heap
	// is still in the table. Other elements may be repeated, or belong to messages that are gone.
	earliest dueHeap
	lastDue  int64 // the earliest due time in the block of the id "last", in milliseconds
}

// delayBlock is the number of consecutive ids in a block. A block is searched whenever one of its
// messages leaves, so larger blocks save memory and cost time.
const delayBlock = 32

func blockOf(id uint64) uint64 { return id / delayBlock }

// delayedRecord is a delayed message.
type delayedRecord struct {
	record
	when int64 // the due time in milliseconds << 8 | the rank of the message's priority
}

func newDelayedRecord(r record, due int64, rank int) delayedRecord {
	return delayedRecord{r, due<<8 | int64(rank)}
}

func (r delayedRecord) due() int64 { return r.when >> 8 }
func (r delayedRecord) rank() int  { return int(r.when & 0xff) }

func (r delayedRecord) describe(id uint64, details delayDetails) DelayedMessage {
	lifetime, expires := details.expiration()
	return DelayedMessage{Message: r.message(id), Due: r.due() * millisecond, Expires: expires, Lifetime: lifetime}
}

// delayDetails holds the values that a delayed message brings to its queue's other tables when it
// is due. lifetime and bodySize are stored plus 1, so that 0 means absent.
type delayDetails struct {
	lifetime  uint64 // the message's own expiration in milliseconds
	bodySize  uint32 // present if the queue has had a byte limit; may be unmeasuredDelayed
	makesRoom bool   // the message came with a LimitRule, so it must not push another out
	orderKey  uint64 // the hash of the message's key in a queue that is ordered by key: see hashOrderKey
}

func (d *delayDetails) setExpiration(lifetime time.Duration) { d.lifetime = milliseconds(lifetime) + 1 }
func (d *delayDetails) setBodySize(size uint32)              { d.bodySize = size + 1 }

// expiration returns the message's own expiration, if it has one.
func (d delayDetails) expiration() (lifetime time.Duration, expires bool) {
	if d.lifetime == 0 {
		return 0, false
	}
	return time.Duration(d.lifetime-1) * time.Millisecond, true
}

// lifetimeIn returns the shorter of the message's own expiration and the queue's TTL, if there is either.
func (d delayDetails) lifetimeIn(s *Settings) (lifetime time.Duration, expires bool) {
	own, hasOwn := d.expiration()
	switch {
	case !s.Expires:
		return own, hasOwn
	case !hasOwn:
		return s.MessageTTL, true
	default:
		return min(own, s.MessageTTL), true
	}
}

// bodySizeOr returns the size that counts for the body. If none was recorded, that is the given size of the content.
func (d delayDetails) bodySizeOr(size uint32) uint32 {
	switch d.bodySize {
	case 0:
		return size
	case unmeasuredDelayed:
		return 0
	}
	return d.bodySize - 1
}

// delayPools holds the spare chunks for the delayed messages of all queues.
type delayPools struct {
	records pool[delayedRecord]
	details pool[delayDetails]
}

func (dl *delayer) newDelayed(q *queueState) *delayedMessages {
	if dl.pools == nil {
		dl.pools = new(delayPools)
	}
	d := &delayedMessages{last: uint64(FirstDelayed) - 1, lastDue: never}
	d.messages.pool, d.details.pool = &dl.pools.records, &dl.pools.details
	d.stamps.pool, d.readySince.pool = &q.pools.times, &q.pools.times
	return d
}

// nextDue returns when the first message is due, in Unix nanoseconds, or the constant "never".
func (d *delayedMessages) nextDue() int64 {
	if len(d.earliest) == 0 {
		return never
	}
	return d.earliest[0].due * millisecond
}

// hasDue reports whether a message is due at the given time, in Unix nanoseconds.
func (d *delayedMessages) hasDue(now int64) bool { return d.messages.live > 0 && d.nextDue() <= now }

// add adds a message. REQUIRES: id > d.last.
func (d *delayedMessages) add(id uint64, r delayedRecord, details delayDetails) {
	beginsBlock := blockOf(id) != blockOf(d.last)
	if beginsBlock || r.due() < d.lastDue {
		d.lastDue = r.due()
		d.earliest.push(dueMessage{r.due(), id})
	}
	d.store(id, r, details)
}

// store is like add, but leaves the heap to the caller.
func (d *delayedMessages) store(id uint64, r delayedRecord, details delayDetails) {
	d.last = id
	d.messages.put(id, r)
	if details != (delayDetails{}) {
		d.details.put(id, details)
	}
	d.bytes += uint64(r.size)
	d.bodyBytes += uint64(details.bodySizeOr(r.size))
	if details.bodySize == unmeasuredDelayed {
		d.unmeasured++
	}
}

// take removes and returns a message. REQUIRES: the message exists.
func (d *delayedMessages) take(id uint64) (taken delayedRecord, details delayDetails) {
	d.remove(id, id, func(r delayedRecord, of delayDetails) { taken, details = r, of })
	return taken, details
}

// remove removes the messages in an inclusive range of ids, and calls fn for each.
func (d *delayedMessages) remove(first, last uint64, fn func(delayedRecord, delayDetails)) {
	d.messages.deleteRange(first, last, func(id uint64, r delayedRecord) {
		details, _ := d.details.get(id)
		d.bytes -= uint64(r.size)
		d.bodyBytes -= uint64(details.bodySizeOr(r.size))
		if details.bodySize == unmeasuredDelayed {
			d.unmeasured--
		}
		fn(r, details)
	})
	d.details.deleteRange(first, last, func(uint64, delayDetails) {})
	if d.messages.live == 0 {
		d.stamps.clear()
		d.earliest, d.lastDue = nil, never
		return
	}
	d.repairHeap(blockOf(first), blockOf(min(last, d.last)))
}

// repairHeap restores the heap's invariant after a range of ids was removed. Of the blocks in that range, only the
// first and the last can still have messages. REQUIRES: some message is left.
func (d *delayedMessages) repairHeap(firstBlock, lastBlock uint64) {
	d.listEarliest(firstBlock)
	if lastBlock > firstBlock {
		d.listEarliest(lastBlock)
	}
	for d.messages.lacks(d.earliest[0].id) {
		d.earliest.pop()
	}
}

// listEarliest adds a block's earliest message to the heap, even if the heap lists it already.
func (d *delayedMessages) listEarliest(block uint64) {
	first := d.earliestIn(block)
	if first.due != never {
		d.earliest.push(first)
	}
	if block == blockOf(d.last) {
		d.lastDue = first.due
	}
}

// earliestIn returns the message of a block that is due first. For an empty block, the due time is "never".
func (d *delayedMessages) earliestIn(block uint64) dueMessage {
	first := dueMessage{due: never}
	d.messages.each(block*delayBlock, func(id uint64, r delayedRecord) bool {
		if blockOf(id) != block {
			return false
		}
		if r.due() < first.due {
			first = dueMessage{r.due(), id}
		}
		return true
	})
	return first
}

// raiseStampDue returns the due time for a message, which is no earlier than that of the previous message with its
// stamp. If three such messages ask for 1005, 1002 and 1007, they are due at 1005, 1005 and 1007.
func (d *delayedMessages) raiseStampDue(stamp uint64, wanted int64) int64 {
	previous, _ := d.stamps.get(stamp)
	due := max(wanted, previous)
	d.stamps.put(stamp, due)
	return due
}

// fixStampDue returns the due time of a stamp. A stamp that has none yet gets the wanted one.
func (d *delayedMessages) fixStampDue(stamp uint64, wanted int64) int64 {
	due, known := d.stamps.get(stamp)
	if !known {
		due = min(wanted, lastMillisecond)
		d.stamps.put(stamp, due)
	}
	return due
}

// forgetStamps forgets up to maxDue stamps whose time has passed. It stops at the first stamp whose time has not
// passed. Higher stamps are mostly due later, so searching on would find little.
func (d *delayedMessages) forgetStamps(now int64) {
	var lastPassed uint64
	passed := 0
	d.stamps.each(0, func(stamp uint64, due int64) bool {
		if due*millisecond > now {
			return false
		}
		lastPassed = stamp
		passed++
		return passed < maxDue
	})
	d.stamps.deleteRange(0, lastPassed, func(uint64, int64) {})
}

func (t *table[V]) lacks(key uint64) bool {
	_, ok := t.get(key)
	return !ok
}

// dueMessage is an element of a dueHeap. Its due time is in milliseconds for a delayed message,
// and in nanoseconds for the pause of a retry.
type dueMessage struct {
	due int64
	id  uint64
}

// dueHeap orders messages by their due times, and then by their ids.
type dueHeap []dueMessage

func (h dueHeap) Len() int      { return len(h) }
func (h dueHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

func (h dueHeap) Less(i, j int) bool {
	return h[i].due < h[j].due || (h[i].due == h[j].due && h[i].id < h[j].id)
}

// Push implements heap.Interface.
func (h *dueHeap) Push(m any) { *h = append(*h, m.(dueMessage)) }

// Pop implements heap.Interface. It returns nil, because returning the element would allocate.
func (h *dueHeap) Pop() any {
	*h = (*h)[:len(*h)-1]
	return nil
}

// push is like heap.Push, but allocates nothing for the element.
func (h *dueHeap) push(m dueMessage) {
	*h = append(*h, m)
	heap.Fix(h, len(*h)-1)
}

func (h *dueHeap) pop() { heap.Pop(h) }
