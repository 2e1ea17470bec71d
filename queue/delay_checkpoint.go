package queue

import (
	"container/heap"
	"encoding/binary"
	"math"
)

// This file writes and reads the checkpoint section for a queue's delayed messages. "Delayed messages" in doc.go
// has the layout, and delayed_messages.go explains the fields. appendTime serves here to write any 8-byte number.

// delayedImage is a snapshot of a queue's delayed messages.
type delayedImage struct {
	last, bytes        uint64
	messages           tableImage[delayedRecord]
	details            tableImage[delayDetails]
	stamps, readySince tableImage[int64]
}

func (d *delayedMessages) snapshot() *delayedImage {
	return &delayedImage{d.last, d.bytes, imageOf(&d.messages), imageOf(&d.details), imageOf(&d.stamps), imageOf(&d.readySince)}
}

func (d *delayedImage) tag() byte { return sectionDelayed }

func (d *delayedImage) append(out *blockWriter, b []byte) []byte {
	b = binary.AppendUvarint(out.flush(b), d.last)
	b = d.details.append(out, b, func(b []byte, details delayDetails) []byte {
		b = binary.AppendUvarint(binary.AppendUvarint(b, details.lifetime), uint64(details.bodySize))
		return binary.AppendUvarint(b, details.orderKey)
	})
	var previous uint64
	b = d.messages.append(out, b, func(b []byte, r delayedRecord) []byte {
		b = binary.AppendUvarint(b, r.index()-previous)
		b = appendTime(b, int64(r.offset)<<32|int64(r.size)) // Eight fixed bytes are read faster than two varints.
		b = binary.AppendUvarint(b, uint64(r.deliveries()))
		previous = r.index()
		return appendTime(b, r.when)
	})
	return d.readySince.append(out, d.stamps.append(out, b, appendTime), appendTime)
}

// restore reads what delayedImage.append wrote, in this order:
//
//  1. The highest id ever given out (lastIssued). Its message may be gone, so it may exceed the last id that is read.
//  2. The details, which are a message's optional values: its expiration, its body's size and its key. They come before
//     their messages, so they wait in a temporary table.
//  3. The messages. restoreMessages copies their details to d.details. If the two tables then differ in size, some
//     details belong to no message, and the checkpoint is malformed.
//  4. The stamps, and the times at which formerly delayed messages became ready.
func (dl *delayer) restore(in *blockReader, q *queueState) {
	d := dl.newDelayed(q)
	q.delayed = d
	lastIssued := in.atMost(maxDelayedID)
	anyKey := func(uint64) bool { return true }
	details := table[delayDetails]{pool: d.details.pool}
	readTable(in, &details, anyKey, func() delayDetails {
		return delayDetails{lifetime: in.atMost(maxTTLMillis + 1), bodySize: uint32(in.atMost(math.MaxUint32)), orderKey: in.uvarint()}
	})
	dl.restoreMessages(in, q, &details)
	lastRead := d.last
	if lastIssued < lastRead || details.live != d.details.live {
		in.fail("delayed messages")
	}
	// d.lastDue must be the earliest due time in the block of lastIssued. If lastRead lies in an earlier block, the
	// block of lastIssued has no message left. With "never", the next message in that block gets into the heap.
	if lastIssued/delayBlock != lastRead/delayBlock {
		d.lastDue = never
	}
	d.last = lastIssued
	readTable(in, &d.stamps, anyKey, func() int64 { return min(in.time(), lastMillisecond) })
	readTable(in, &d.readySince, q.has, in.time)
}

// restoreMessages reads the delayed messages. A message's id and the index of its log entry are stored as differences
// from the previous message's. The same pass rebuilds three things that the checkpoint doesn't store:
//
//   - The references to log entries. Each message is one, and consecutive messages of an entry are counted in one call.
//   - The list of crowded entries. If a message lies far into its entry, the leader reads that entry before the message
//     is due: see Machine.TakeCrowdedEntries.
//   - The heap d.earliest. Ids are divided into blocks of delayBlock, and the heap needs only the message of each block
//     that is due first. It is sorted once at the end, which is faster than adding the messages one by one.
//
// For example, with four messages:
//
//	block   entry   due   d.earliest afterwards   call of retain
//	A       10      900   900
//	A       10      500   500
//	A       12      700   500                     2 for entry 10
//	B       12      300   500, 300                2 for entry 12, after the loop
func (dl *delayer) restoreMessages(in *blockReader, q *queueState, details *table[delayDetails]) {
	d := q.delayed
	var id, previousIndex uint64 // id and entry index of the previous message
	var uncounted uint32         // messages in that entry that dl.entries.retain has not counted yet
	for range in.uvarint() {
		r := in.next()
		id += r.Uvarint()
		index := previousIndex + r.AtMost(dl.current.index-previousIndex)
		offsetAndSize, deliveries := r.Uint64(), r.AtMost(maxDeliveries-1)
		// A record packs its entry's index with its delivery count. The last field packs the due time with the
		// rank, the number of the message's priority level.
		message := delayedRecord{record{index<<16 | deliveries, uint32(offsetAndSize >> 32), uint32(offsetAndSize)}, int64(r.Uint64())}
		if r.Failed() || id <= d.last || index == 0 || message.due() <= 0 || message.due() > lastMillisecond || message.rank() > len(q.lower) {
			in.fail("delayed message")
			return
		}
		if index != previousIndex && uncounted > 0 {
			dl.entries.retain(previousIndex, uncounted)
			uncounted = 0
		}
		previousIndex, uncounted = index, uncounted+1
		dl.noteCrowded(index, message.offset)
		var ownDetails delayDetails
		if details.live > 0 {
			ownDetails, _ = details.get(id)
		}
		// d.last is still the previous message's id, and d.lastDue is the earliest due time in its block.
		if n := len(d.earliest); n == 0 || id/delayBlock != d.last/delayBlock {
			d.earliest, d.lastDue = append(d.earliest, dueMessage{message.due(), id}), message.due()
		} else if message.due() < d.lastDue {
			d.earliest[n-1], d.lastDue = dueMessage{message.due(), id}, message.due()
		}
		d.store(id, message, ownDetails)
	}
	heap.Init(&d.earliest)
	if uncounted > 0 {
		dl.entries.retain(previousIndex, uncounted)
	}
}
