package queue

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestAPublishIsReencodedForASubsetOfItsQueues(t *testing.T) {
	build := func(queues ...entry.QueueID) []byte {
		body := bytes.Repeat([]byte{'x'}, 200)
		ops := append(AppendEnqueue(AppendPriority(AppendProducerSequence(nil, "/", "u", []byte("p"), 300), 9), queues, len(body)), body...)
		return append(AppendEnqueueExpiring(ops, time.Hour, queues, 1), 'y')
	}
	var all, some []byte
	many := make([]entry.QueueID, 300)
	for i := range many {
		many[i] = entry.QueueID(i + 1)
	}
	must(EachPublish(build(many...), func(p *PublishOp) {
		if !slices.Equal(p.Queues, many) {
			t.Errorf("the op's queues are %v, want %v", p.Queues, many)
		}
		all, some = p.Append(all, p.Queues), p.Append(some, p.Queues[3:5])
	}))
	if !bytes.Equal(all, build(many...)) || !bytes.Equal(some, build(4, 5)) {
		t.Error("the re-encoded ops differ from ops built directly for the same queues")
	}
}
