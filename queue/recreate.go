package queue

import (
	"bytes"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// After a crash, the topology may still register a queue that its group no longer has. This file builds the op that
// creates the queue again.

// The message ids of a recreated queue start at generation << generationShift. The generation is between 1 and the
// constant "generations" (1,023). The bits below the generation count the messages.
//
// The generation takes the bits between that count and the rank (see rankShift), except the highest of them. That bit
// stays 0, because restoreArrival, which decodes the op, accepts only ids in the lower half of a level's range.
const (
	generationShift = 43
	generations     = 1<<(rankShift-1-generationShift) - 1
)

// AppendRecreateIn appends an op that creates an empty queue under the id of a deleted queue. The op
// does nothing if the queue exists. The new queue must not repeat the old queue's message ids, because
// moves and links detect duplicates by those ids. A Create op always starts the ids at 1, so this op
// is an Adopt op instead. That op normally brings a queue from another group, and so it can say after which id each
// priority level goes on (arrival.limits). Here the arrival is marked as complete, so the queue waits for no
// messages.
//
// The same queue may be recreated again, and then needs new ids again. So the caller passes another epoch each time.
// That number selects the generation, and is unrelated to the epochs of relocations. Two epochs give the same ids only
// if they differ by a multiple of 1,023.
func AppendRecreateIn(dst []byte, id entry.QueueID, s Settings, epoch uint64) []byte {
	// This temporary queue only serves to list the priority levels that the settings ask for.
	q := &queueState{settings: s}
	q.addLowerLevels()
	last := (epoch%generations + 1) << generationShift
	a := &arrival{complete: true}
	q.eachLevel(func(_ *Level, base uint64) { a.limits = append(a.limits, entry.MessageID(base+last)) })
	// Checkpoints hold arrivals too, so the encoder of an arrival writes to a blockWriter. It appends to the scratch
	// buffer out.buf, empties that buffer into b whenever it is nearly full, and returns the bytes that remain.
	// out.write adds those to b.
	var b bytes.Buffer
	out := &blockWriter{w: &b, buf: make([]byte, 0, 4<<10)}
	out.write(a.append(out, out.buf))
	b.Write(make([]byte, len(a.limits))) // Each level's redelivery mark is 0.
	dst = varint.AppendBytes(appendOp(dst, Adopt, id), s.append(nil))
	return varint.AppendBytes(dst, b.Bytes())
}
