package queue

import (
	"bytes"
	"time"

	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/varint"
)

// The ids of a recreated queue start at generation << generationShift, with a generation from 1 to
// generations. The bits below the generation count the messages.
const (
	generationShift = 43
	generations     = 1<<(rankShift-1-generationShift) - 1
)

// AppendRecreate appends an op that creates an empty queue under the id of a deleted queue. The op
// does nothing if the queue exists. The new queue must not repeat the old queue's message ids, because
// moves and links detect duplicates by those ids. The op Create always starts at 1, so this op is an
// Adopt that expects no messages. The time chooses the generation, in case the queue is recreated twice.
func AppendRecreate(dst []byte, id entry.QueueID, s Settings, now time.Time) []byte {
	q := &queueState{settings: s}
	q.addLowerLevels()
	last := (uint64(now.Unix())%generations + 1) << generationShift
	a := &arrival{complete: true}
	q.eachLevel(func(_ *Level, base uint64) { a.limits = append(a.limits, entry.MessageID(base+last)) })
	var b bytes.Buffer
	out := &blockWriter{w: &b, buf: make([]byte, 0, 4<<10)}
	out.write(a.append(out, out.buf))
	b.Write(make([]byte, len(a.limits))) // Each level's redelivery mark is 0.
	dst = varint.AppendBytes(appendOp(dst, Adopt, id), s.append(nil))
	return varint.AppendBytes(dst, b.Bytes())
}
