package deadletter

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// sourceGroup is a stub Source whose messages are never read.
type sourceGroup entry.GroupID

func (g sourceGroup) ID() entry.GroupID { return entry.GroupID(g) }
func (sourceGroup) LastRecord(context.Context, entry.QueueID) (*topology.Queue, bool) {
	return nil, true
}

func (sourceGroup) CountFates(*topology.Queue, queue.Cause, figures.Fates)    {}
func (sourceGroup) CountKept(*topology.Queue, queue.Cause, figures.Discarded) {}

func (sourceGroup) Messages(context.Context, entry.QueueID, []entry.Range) ([]Message, error) {
	return nil, nil
}

// Regression: dead letters timed out after they had waited for a leader for --publish-timeout, and
// the rejected messages were stuck. If the source group had lost its leader too, the messages were
// dead-lettered twice.
func TestDeadLettersNeverTimeOut(t *testing.T) {
	now := time.Now()
	gateways := make(map[entry.GroupID]*gateway.Client)
	for id := entry.GroupID(1); id <= 2; id++ {
		w := gateway.NewClient(gateway.Config{Group: id, Session: 7, Voters: 3})
		w.Timeout, w.Now = time.Minute, func() time.Time { return now }
		w.Remote = Link(func(groupmsg.Message) bool { return true })
		gateways[id] = w
	}
	source, target := gateways[1], gateways[2]
	worker := New(Config{Gateway: func(id entry.GroupID) *gateway.Client { return gateways[id] }})
	done := false
	worker.Take(&Job{Source: sourceGroup(1), Queue: 7, Done: func() { done = true }})
	j, _ := worker.next()
	out := &deadLetters{job: j, settleAfter: []entry.Range{{First: 1, Last: 1}}}
	out.to(target).ops = append(raftgroup.TakeOps(), "dead letter"...)
	worker.submit(out)
	worker.handled(j)
	for _, w := range []*gateway.Client{target, source} {
		now = now.Add(2 * time.Minute)
		w.Tick()
		if n, _ := w.Pending(); done || n != 1 {
			t.Fatalf("the gateway to group %d gave up: job finished = %v, and %d submissions are pending; want false and 1", w.Group, done, n)
		}
		w.SetLeader("b2", 3)
		FromLeader(w, groupmsg.Accepted{Greeting: 1})
		FromLeader(w, groupmsg.Results{{Seq: 1, Outcome: raftgroup.Outcome{Index: 9}}})
	}
	if !done {
		t.Error("the job is not done after all submissions were committed")
	}
}

// A queue that is being relocated leaves its former group only when no dead letter is in flight to
// that group.
func TestAwaitRoutedWaitsOnlyForEarlierDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New(Config{})
		w.AwaitRouted()
		w.setHandling(true)
		waited := false
		go func() {
			w.AwaitRouted()
			waited = true
		}()
		synctest.Wait()
		if waited {
			t.Error("AwaitRouted returned before the routed dead letters were submitted")
		}
		w.setHandling(false)
		w.setHandling(true) // Later dead letters are routed with the new topology.
		synctest.Wait()
		if !waited {
			t.Error("AwaitRouted is still waiting, want it to ignore dead letters that are routed after the call")
		}
		w.setHandling(false)
	})
}
