package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// settleTest is an in-memory leader and a remote gateway. The test runs the leader's loop itself, and
// decides when the gateway's messages arrive.
type settleTest struct {
	t       *testing.T
	group   groupUnderTest
	gateway *gateway.Client
	sent    []groupmsg.Message
	got     []queue.Delivery
}

func newSettleTest(t *testing.T) *settleTest {
	const id = entry.Volatile
	s := &settleTest{t: t}
	s.group = newGroupUnderTest(t, id, raftgroup.Config{})
	s.gateway = gateway.NewClient(gateway.Config{Group: id, Session: 1, Voters: 1})
	s.gateway.Remote = link(func(m groupmsg.Message) bool {
		parsed, err := groupmsg.Parse(m.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		s.sent = append(s.sent, parsed)
		return true
	})
	s.play()
	s.gateway.SetLeader("b1", 1)
	s.arrive(len(s.sent))
	return s
}

// play runs the leader until it is idle.
func (s *settleTest) play() {
	for s.group.Round() || s.group.Woken() {
	}
}

// arrive passes the gateway's next n messages to the leader.
func (s *settleTest) arrive(n int) {
	for _, m := range s.sent[:n] {
		s.group.Receive("b2", func(m groupmsg.Message) bool {
			s.gateway.Receive("b1", m)
			return true
		}, m)
		s.play()
	}
	s.sent = s.sent[n:]
}

// deliverOne creates a consumer's queue with one message, and expects its delivery to that consumer.
func (s *settleTest) deliverOne(c queue.Consumer) {
	s.t.Helper()
	s.gateway.Submit(&gateway.Submission{Ops: queue.AppendCreate(raftgroup.TakeOps(), c.Queue, queue.Settings{})})
	s.gateway.Submit(&gateway.Submission{Ops: append(queue.AppendEnqueue(raftgroup.TakeOps(), []entry.QueueID{c.Queue}, 1), 'x')})
	to := &gateway.Receiver{Deliver: func(list []queue.Delivery, _ entry.GroupID, _ uint32) { s.got = append(s.got, list...) }}
	s.gateway.Attach(c, to, func(error) {})
	s.arrive(len(s.sent))
	if len(s.got) != 1 {
		s.t.Fatalf("got %d deliveries, want 1", len(s.got))
	}
}

// Regression: a broker died between the two gateway messages that carried an ack. The acked message
// stayed unacked until the leader changed.
func TestMessageAckedByDyingBrokerIsSettledOrRequeued(t *testing.T) {
	const q, holder = entry.QueueID(1), queue.ChannelID(1)
	for arrived := 0; ; arrived++ {
		s := newSettleTest(t)
		s.deliverOne(queue.Consumer{ID: 1, Channel: holder, Queue: q, MaxUnwritten: 10})
		one := []entry.Range{{First: s.got[0].Message, Last: s.got[0].Message}}
		s.gateway.Submit(&gateway.Submission{Ops: queue.AppendSettle(raftgroup.TakeOps(), q, one), Settlements: []groupmsg.Settlement{{Channel: holder, Queue: q, Ranges: one, Requeued: false}}})
		if arrived > len(s.sent) {
			return
		}
		s.arrive(arrived)
		s.group.BrokerLost("b2")
		s.play()
		if info, _ := s.group.Replica.State.Queue(q); s.group.Replica.Dispatcher.Ready(q) != info.Messages {
			t.Errorf("after %d of %d gateway messages, the queue has %d messages and %d are ready; want all ready", arrived, len(s.sent)+arrived, info.Messages, s.group.Replica.Dispatcher.Ready(q))
		}
	}
}

// Regression: a client requeued a message, but the leader gave up on that client's broker before the
// requeue arrived. A second client got the message and acked it. The requeue then arrived and made
// the message ready, and a third client got it.
func TestLateRequeueSkipsAckedMessages(t *testing.T) {
	const q = entry.QueueID(1)
	for _, noAck := range []bool{false, true} {
		s := newSettleTest(t)
		s.deliverOne(queue.Consumer{ID: 1, Channel: 1, Queue: q, MaxUnwritten: 10, NoAck: noAck})
		one := []entry.Range{{First: s.got[0].Message, Last: s.got[0].Message}}
		if !noAck {
			s.group.Replica.Dispatcher.Settle(1, q, one) // The ack's op is still pending.
		}
		s.gateway.Submit(&gateway.Submission{Ops: queue.AppendRequeue(raftgroup.TakeOps(), q, one), Settlements: []groupmsg.Settlement{{Channel: 9, Queue: q, Ranges: one, Requeued: true}}})
		s.arrive(len(s.sent))
		if ready := s.group.Replica.Dispatcher.Ready(q); ready != 0 {
			t.Errorf("with no-ack %v: %d messages are ready, want 0", noAck, ready)
		}
	}
}

// If a no-ack consumer's channel closes before a message is written, the message is delivered again.
// This holds no matter how many gateway messages arrive before the consumer's broker dies.
func TestUnwrittenNoAckDeliveryIsRequeued(t *testing.T) {
	const q, holder = entry.QueueID(1), queue.ChannelID(1)
	for arrived := 0; ; arrived++ {
		s := newSettleTest(t)
		s.deliverOne(queue.Consumer{ID: 1, Channel: holder, Queue: q, MaxUnwritten: 10, NoAck: true})
		s.gateway.CloseChannel(holder, func() {})
		last := arrived == len(s.sent)
		s.arrive(arrived)
		if !last {
			s.group.BrokerLost("b2")
			s.play()
		}
		if info, _ := s.group.Replica.State.Queue(q); info.Messages != 1 || s.group.Replica.Dispatcher.Ready(q) != 1 {
			t.Errorf("after %d gateway messages, the queue has %d messages and %d are ready; want 1 and 1", arrived, info.Messages, s.group.Replica.Dispatcher.Ready(q))
		}
		if last {
			return
		}
	}
}
