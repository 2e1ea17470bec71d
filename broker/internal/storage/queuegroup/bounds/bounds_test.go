package bounds

import (
	"fmt"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

func TestTheQueuesOfOneSubscriberShareItsBound(t *testing.T) {
	r := &replica.Replica{State: queue.NewMachine()}
	w := NewWatcher(r)
	apply := func(ops []byte) {
		var fx queue.Effects
		testsupport.Must(t, r.State.Apply(r.State.Applied()+1, queue.AppendSubmission(queue.AppendBatch(nil, 1), 0, 0, ops), &fx))
		w.Applied(&fx)
	}
	var reported []entry.QueueID
	for i, subscriber := range []string{"a", "b", "a"} {
		q := entry.QueueID(i + 1)
		apply(queue.AppendCreate(nil, q, queue.Settings{Name: fmt.Sprint(q)}))
		w.add(q, Bound{Subscriber: subscriber, Bytes: 100_000, Exceeded: func(queues []entry.QueueID, _ uint64, _ int64) {
			reported = append(reported, queues...)
		}})
		const size = 20_000
		for range 4 {
			apply(append(queue.AppendEnqueue(nil, []entry.QueueID{q}, size), make([]byte, size)...))
		}
	}
	if want := []entry.QueueID{1, 3}; !slices.Equal(reported, want) {
		t.Errorf("the queues %v exceed a bound, want %v", reported, want)
	}
}
