// Package oldmove writes the ops with which release 0.6.0 began a move, for the tests of the code that meets its data.
package oldmove

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
	"github.com/mirrormq/mirrormq/queue"
)

// AppendSeal appends the op that stops the deliveries in a queue's former group.
func AppendSeal(dst []byte, q entry.QueueID, epoch uint64) []byte {
	dst = binary.LittleEndian.AppendUint64(append(dst, byte(queue.Seal)), uint64(q))
	return binary.LittleEndian.AppendUint64(dst, epoch)
}

// TakeOver returns the op that creates a sealed queue in its new group. REQUIRES: the queue has no priorities.
func TakeOver(former *queue.Machine, q entry.QueueID) []byte {
	info, _ := former.Queue(q)
	op := queue.AppendCreate(nil, q, info.Settings)
	op[0] = byte(queue.TakeOver)

	arrival := binary.LittleEndian.AppendUint64(nil, info.Epoch)
	arrival = binary.LittleEndian.AppendUint64(arrival, 0)               // the time
	arrival = varint.AppendFlags(arrival, false, info.Delayed > 0, true) // complete, awaits delayed messages, has an epoch
	arrival = binary.AppendUvarint(arrival, uint64(info.Last))
	arrival = append(arrival, 0, 0) // no arrived messages, and no producers
	arrival = binary.AppendUvarint(arrival, uint64(info.RedeliverTo))
	return varint.AppendBytes(op, arrival)
}
