package deadletter

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// countingBodies is a fake source of bodies. It counts how many log entries a real one would read.
// The body that it returns for a message is the message's Ref as text.
type countingBodies struct {
	index, reads uint64
	buffer       []byte
}

func (b *countingBodies) Content(_ entry.GroupID, ref entry.Ref) (entry.Content, error) {
	if ref.Index != b.index {
		b.index, b.reads = ref.Index, b.reads+1
	}
	b.buffer = fmt.Append(b.buffer[:0], ref)
	return entry.Content{Properties: []byte{0, 0}, BCC: entry.EncodeKeys([]string{"k"}), Body: b.buffer}, nil
}

func (*countingBodies) Release() {}

func TestDeadMessagesAreReadInLogOrder(t *testing.T) {
	const entries, perBatch = 10, 512
	var messages []Message
	for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(2 * perBatch) {
		ref := entry.Ref{Index: uint64(1 + i%entries), Offset: uint32(i), Size: batchBytes / perBatch}
		messages = append(messages, Message{Message: queue.Message{Ref: ref}})
	}
	bodies, n := &countingBodies{}, 0
	for in := range batches(bodies, 1, messages) {
		if c, err := in.content(); err != nil || len(c.BCC) == 0 || string(c.Body) != fmt.Sprint(messages[n].Ref) {
			t.Fatalf("message %d is %+v, %v; want %v with its BCC key", n, c, err, messages[n].Ref)
		}
		n++
	}
	if most := uint64(2 * (entries + 1)); n != len(messages) || bodies.reads > most {
		t.Errorf("%d messages took %d reads, want %d messages and at most %d reads", n, bodies.reads, len(messages), most)
	}
}

func TestWaitingJobsWithTheSameReasonAreMerged(t *testing.T) {
	w := New(Config{})
	for i, why := range []queue.Cause{queue.Rejected, queue.Rejected, queue.Expired, queue.Rejected} {
		id := entry.MessageID(9 - i)
		w.Take(&Job{Source: sourceGroup(1), Cause: why, Ranges: []entry.Range{{First: id, Last: id}}, Done: func() {}})
	}
	for _, want := range []string{"[{9 9} {8 8}]", "[]", "[{7 7}]", "[{6 6}]"} {
		j, _ := w.next()
		if fmt.Sprint(j.rest) != want {
			t.Errorf("the job has the ranges %v, want %s", j.rest, want)
		}
		w.handled(j)
	}
}
