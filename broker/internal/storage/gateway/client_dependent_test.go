package gateway

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// A new leader gives out each message that no channel reports, and a closing channel requeues only what it holds.
func TestAChannelHoldsAMessageUntilItsDependentAckHasCounted(t *testing.T) {
	for name, c := range map[string]struct {
		outcome raftgroup.Outcome
		holds   bool
	}{
		"applied": {raftgroup.Outcome{Index: 1}, false},
		"skipped": {raftgroup.Outcome{Index: 1, Ops: []queue.OpResult{{Kind: queue.SettleIfStored, Code: queue.Skipped}}}, true},
		"unknown": {raftgroup.Outcome{Err: raftgroup.ErrPublishTimeout}, true},
	} {
		w := NewClient(Config{Group: 1, Session: 7, Voters: 3})
		holds := func() bool { return len(w.mu.channels.unackedByReceiver()) > 0 }
		w.mu.channels.delivered(&queue.Delivery{Channel: 1, Queue: 1, Message: 5}, byGet)
		ack := groupmsg.Settlement{Channel: 1, Queue: 1, Ranges: []entry.Range{{First: 5, Last: 5}}, Dependent: true}
		s := &Submission{Ops: raftgroup.TakeOps(), Settlements: []groupmsg.Settlement{ack}}
		w.Submit(s)
		if !holds() {
			t.Errorf("%s: the channel has given the message up, want it held until the result", name)
		}
		w.confirm(report{seq: s.Sequence(), outcome: c.outcome})
		if holds() != c.holds {
			t.Errorf("%s: after the result, the channel holds the message: %t; want the opposite", name, holds())
		}
	}
}
