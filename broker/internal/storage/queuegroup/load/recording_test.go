package load

import (
	"fmt"
	"math"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// publish records n messages of the given size for some queues.
func (r *recording) publish(n, size int, to ...entry.QueueID) {
	ops := append(queueargs.AppendPublish(nil, to, nil, nil, []byte{0, 0}, size), make([]byte, size)...)
	for range n {
		r.add(queue.AppendSubmission(queue.AppendBatch(nil, 1), 1, 1, ops), nil)
	}
}

func TestQueuesThatGetTheSameMessagesAreOneFamily(t *testing.T) {
	r := newRecording()
	r.publish(100, 1, 1, 2)
	r.publish(100, 1, 3, 2)
	r.publish(100, 1, 4)
	r.publish(100, 1, 5)
	r.publish(1, 1, 3, 4, 5) // a rare broadcast
	r.publish(1, 1, 6, 7)
	var got [][]entry.QueueID
	for _, f := range r.families(1) {
		got = append(got, f.Queues)
	}
	if want := "[[1 2 3] [4] [5] [6 7]]"; fmt.Sprint(got) != want {
		t.Errorf("the families are %v, want %s", got, want)
	}
}

func TestWorkCountsMessagesBytesAndAcks(t *testing.T) {
	r := newRecording()
	r.publish(100, 1, 1)
	r.add(nil, []queue.Change{{Queue: 1, Ranges: []entry.Range{{First: 1, Last: 100}}}})
	r.publish(100, 1, 2, 3)
	r.publish(2, 100*bytesPerUnit, 4)
	for i, f := range r.families(2) {
		if want := []float64{100, 100, 101.5}[i]; math.Abs(f.Work-want) > 1 {
			t.Errorf("the queues %v have %.1f units of work a second, want %.1f", f.Queues, f.Work, want)
		}
	}
}
