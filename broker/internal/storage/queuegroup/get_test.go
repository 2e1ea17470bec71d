package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Regression: a basic.get kept proposing a higher high-water mark after the leader could no longer
// log anything.
func TestGetStopsRetryingWhenLeaderFails(t *testing.T) {
	for name, end := range map[string]func(groupUnderTest){
		"the leader stops": func(g groupUnderTest) { g.End(raftgroup.ErrStopping) },
		"the leader is deposed": func(g groupUnderTest) {
			g.SetConsensus(&deposedConsensus{stalledConsensus: stalledConsensus{Consensus: raftgroup.NewMemoryLog(), stalled: true}, deposed: true})
			g.Round()
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSettleTest(t)
			s.gateway.Submit(&gateway.Submission{Ops: queue.AppendCreate(raftgroup.TakeOps(), 1, queue.Settings{})})
			s.gateway.Submit(&gateway.Submission{Ops: append(queue.AppendEnqueue(raftgroup.TakeOps(), []entry.QueueID{1}, 1), 'x')})
			s.arrive(len(s.sent))
			s.gateway.Get(1, 1, false, func(gateway.GetReply) { t.Error("the get was answered, want no answer") })
			for _, m := range s.sent {
				s.group.Receive("b2", func(groupmsg.Message) bool { return true }, m)
			}
			end(s.group)
		})
	}
}
