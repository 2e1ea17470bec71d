package queuegroup

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Regression: a leader reassigned the deliveries of a paused broker. When that broker woke up, it
// still wrote the deliveries to its clients.
func TestPausedBrokerLearnsOfReassignedMessages(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	now := time.Unix(1000, 0)
	b2.Pause = pause.New(func() time.Time { return now })
	judged := 0
	b2.OnOwnership = func() { judged++ }
	b2.consume(2)
	b2.consume(3, withoutAcks)
	u.publish(4)
	b2.expect("1 2 3 4")
	b1.consume(1, prefetch(2))
	u.BrokerLost("b2")
	b1.expect("1r 2r")
	b1.settle(false, 1)
	b1.expect("3r")
	now = now.Add(time.Second)
	judge := func(want ...gateway.Ownership) {
		t.Helper()
		for i, v := range want {
			if got := b2.OwnershipOf(gateway.OwnershipKey{Channel: b2.holder, Queue: linkQueue}, entry.MessageID(i+1), 0, b2.Pause.Epoch()); got != v {
				t.Errorf("the ownership of message %d is %d, want %d", i+1, got, v)
			}
		}
	}
	judge(gateway.Unknown, gateway.Unknown, gateway.Unknown, gateway.Unknown)
	b2.Tick()
	u.run()
	judge(gateway.Unknown, gateway.Unknown, gateway.Unknown, gateway.Unknown) // The session is gone.
	u.clock = u.clock.Add(time.Second)
	b2.Tick()
	u.run()
	judge(gateway.Reassigned, gateway.Reassigned, gateway.Reassigned, gateway.Owned)
	if judged != 1 {
		t.Errorf("OnOwnership was called %d times, want once", judged)
	}
	// b2 holds only message 4, so its consumers have room for more.
	b1.settle(false, 2, 3)
	u.publish(3)
	b1.expect("7")
	b2.expect("5 6")
	u.expectLeft(0, 4)
	b2.CloseChannel(b2.holder, func() {})
	u.run()
	u.expectLeft(2, 2)
}
