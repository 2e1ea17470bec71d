package gateway

import (
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// ackingClient is a Client with a consumer, whose leader is another broker.
type ackingClient struct {
	*clientUnderTest
	delivered entry.MessageID
	timers    []func()
}

func newAckingClient(t *testing.T, prefetch uint32) *ackingClient {
	u := &ackingClient{clientUnderTest: newClientUnderTest(t, 3)}
	u.AfterFunc = func(d time.Duration, f func()) {
		if d <= 0 || d > ackHold {
			t.Errorf("a timer is set for %v, want at most %v", d, ackHold)
		}
		u.timers = append(u.timers, f)
	}
	u.ledBy("b2", 1)
	u.Attach(queue.Consumer{ID: 1, Channel: 1, Queue: 1, Prefetch: prefetch}, &Receiver{Deliver: func([]queue.Delivery, entry.GroupID, uint32) {}}, func(error) {})
	return u
}

// deliver delivers the next n messages.
func (u *ackingClient) deliver(n int) {
	for range n {
		u.delivered++
		u.hear(u.Leader(), 1, groupmsg.Deliver{Deliveries: []queue.Delivery{{Consumer: 1, Channel: 1, Queue: 1, Message: u.delivered}}})
	}
}

// ack delivers and acks n messages, one after another.
func (u *ackingClient) ack(n int) {
	for range n {
		u.deliver(1)
		u.Submit(&Submission{
			Ops: raftgroup.TakeOps(), MayLinger: true, NoTimeout: true,
			Settlements: []groupmsg.Settlement{{Channel: 1, Queue: 1, Ranges: []entry.Range{{First: u.delivered, Last: u.delivered}}}},
		})
	}
}

// expectSent checks that the first n submissions were sent, once each and in order.
func (u *ackingClient) expectSent(n int) {
	u.t.Helper()
	if len(u.sent) != n || !slices.IsSorted(u.sent) || (n > 0 && u.sent[n-1] != uint64(n)) {
		u.t.Errorf("the submissions %v were sent, want 1 to %d", u.sent, n)
	}
}

func TestHeldAcksLeaveWithTheirTimerOrTheNextMessage(t *testing.T) {
	u := newAckingClient(t, 0)
	u.ack(4)
	u.expectSent(0)
	if len(u.timers) != 1 {
		t.Fatalf("%d timers are set, want 1", len(u.timers))
	}
	u.timers[0]()
	u.expectSent(4)

	u.ack(1)
	u.expectSent(4)
	u.hand("a publish", 0)
	u.expectSent(6)
	u.ack(1)
	u.CloseChannel(1, func() {})
	u.expectSent(7)
}

// A consumer may wait for a full prefetch before it acks again.
func TestDeliveriesThatUseHalfOfThePrefetchSendTheHeldAcks(t *testing.T) {
	u := newAckingClient(t, 20)
	u.ack(3)
	u.deliver(7)
	u.expectSent(0)
	u.deliver(1)
	u.expectSent(3)
}

func TestAcksAreHeldOnlyWhileHalfOfThePrefetchIsFree(t *testing.T) {
	for _, c := range []struct {
		prefetch, shared uint32
		inProgress, held int // deliveries that stay unacked, and the acks that may be held beside them
	}{
		{1, 0, 0, 0}, {2, 0, 0, 1}, {16, 0, 0, 8}, {16, 0, 5, 3}, {16, 0, 15, 0},
		{5000, 0, 0, maxHeld}, {0, 0, 0, maxHeld}, {0, 0, 1000, 0}, {100, 100, 0, 0},
	} {
		u := newAckingClient(t, c.prefetch)
		u.Limit(1, c.shared)
		u.deliver(c.inProgress)
		u.ack(c.held)
		u.expectSent(0)
		u.ack(1)
		if len(u.sent) < max(c.held, 1) {
			t.Errorf("%+v: the submissions %v were sent, want at least the held ones", c, u.sent)
		}
	}
}

func TestHeldAcksGoToTheNextLeader(t *testing.T) {
	u := newAckingClient(t, 0)
	u.ack(3)
	u.sent = nil
	u.ledBy("b3", 2)
	u.timers[0]()
	u.expectSent(3)
}

func TestHeldAcksWaitForRoomOnTheLane(t *testing.T) {
	u := newAckingClient(t, 0)
	u.ack(3)
	open := u.Remote
	u.Remote = fullLane{open}
	u.timers[0]()
	u.expectSent(0)
	u.Remote = open
	u.Writable("b2")
	u.expectSent(3)
}

type fullLane struct{ Remote }

func (fullLane) HasRoom(string, int) bool { return false }
