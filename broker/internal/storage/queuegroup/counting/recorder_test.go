package counting

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

func TestANewLeaderCountsOnFromTheRecordedTotals(t *testing.T) {
	r := &replica.Replica{State: queue.NewMachine()}
	create := queue.AppendSubmission(queue.AppendBatch(nil, 1), 0, 0, queue.AppendCreate(nil, 1, queue.Settings{Name: "q"}))
	testsupport.Must(t, r.State.Apply(1, create, new(queue.Effects)))
	counters := new(Counters)
	counters.Totals.Record(1, 1, &groupmsg.QueueCounts{QueueTraffic: groupmsg.QueueTraffic{Acked: 10}})

	rec := NewRecorder(r, counters)
	rec.Lead()
	two := []entry.Range{{First: 1, Last: 2}}
	rec.CountAcked(&groupmsg.Settlement{Queue: 1, Ranges: two, Requeued: true})
	rec.CountAcked(&groupmsg.Settlement{Queue: 1, Ranges: two})
	own := groupmsg.QueueCounts{QueueTraffic: rec.Traffic(1)}
	rec.SubtractInherited(1, &own)
	if all := rec.Traffic(1).Acked; all != 12 || own.Acked != 2 {
		t.Errorf("got %d acks in all and %d under this leader, want 12 and 2", all, own.Acked)
	}
}
