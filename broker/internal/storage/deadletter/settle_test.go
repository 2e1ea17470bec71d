package deadletter_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/storage/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// slowGroup is the group that answers only when the test says so. The source is in group 1.
const slowGroup = entry.GroupID(2)

// Until all targets have a dead letter, only the source lets the next leader publish it again.
func TestAMessageStaysInItsQueueUntilAllTargetsHaveItsDeadLetter(t *testing.T) {
	for _, targets := range [][]entry.GroupID{{2}, {1, 2}, {2, 1}, {1, 2, 1}, {3, 2}, {2, 3}} {
		for _, stored := range []bool{true, false} {
			for _, arguments := range []amqp.Table{{}, {"x-dead-letter-strategy": "at-most-once"}} {
				t.Run(fmt.Sprint(targets, stored, arguments), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { deadLetterTo(t, arguments, targets, stored) })
				})
			}
		}
	}
}

// deadLetterTo rejects a message whose dead letter goes to one queue for each of the targets. Then slowGroup
// stores the dead letter, or its gateway stops.
func deadLetterTo(t *testing.T, arguments amqp.Table, targets []entry.GroupID, stored bool) {
	slow := gateway.NewClient(gateway.Config{Group: slowGroup, Session: 7, Voters: 3})
	slow.Remote = deadletter.Link(func(groupmsg.Message) bool { return true })
	slow.SetLeader("b2", 3)
	deadletter.FromLeader(slow, groupmsg.Accepted{Greeting: 1})
	u := newWorkerTest(t, 3, func(u *workerTest, c *deadletter.Config) {
		c.Gateway = func(id entry.GroupID) *gateway.Client {
			if id == slowGroup {
				return slow
			}
			return u.gateways[id]
		}
	})
	u.worker.TopologyReady()
	for i, g := range targets {
		name := fmt.Sprint("dead", i)
		u.declare(g, name, nil)
		u.change(topology.AppendBind(nil, &topology.Binding{Vhost: "/", Source: "amq.fanout", Destination: name}))
	}
	arguments["x-dead-letter-exchange"] = "amq.fanout"
	source := u.declare(1, "source", arguments)
	isKept := func() bool {
		synctest.Wait()
		counts, err := u.gateways[1].Requests.Count(t.Context(), source)
		if err != nil {
			t.Fatal(err)
		}
		return counts.Messages() == 1
	}

	u.reject(source)
	if !isKept() {
		t.Fatal("BROKEN PROMISE: the source has forgotten a message before all targets have its dead letter")
	}
	if stored {
		deadletter.FromLeader(slow, groupmsg.Results{{Seq: 1, Outcome: raftgroup.Outcome{Index: 9}}})
	} else {
		slow.Stop(raftgroup.ErrStopping)
	}
	if kept := isKept(); kept == stored {
		t.Errorf("stored: %v, kept: %v; want the source to keep the message unless the last target has stored it", stored, kept)
	}
}
