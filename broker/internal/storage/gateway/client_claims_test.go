package gateway

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// claim says that a channel holds a message of a queue.
type claim struct {
	channel queue.ChannelID
	queue   entry.QueueID
	message entry.MessageID
}

// holdingClient is a Client whose channels hold messages. All of them come from the leader b2.
type holdingClient struct {
	*clientUnderTest
	last entry.MessageID
	held map[claim]queue.ConsumerID // the consumer that got each message; 0 for basic.get
}

// answer answers the Client's last call.
func (u *holdingClient) answer(deliveries ...queue.Delivery) {
	u.hearReply("b2", 1, u.mu.calls.last, groupmsg.Got{Deliveries: deliveries}.Reply())
}

func (u *holdingClient) nextDelivery(to queue.Consumer) queue.Delivery {
	u.last++
	u.held[claim{to.Channel, to.Queue, u.last}] = to.ID
	return queue.Delivery{Consumer: to.ID, Channel: to.Channel, Queue: to.Queue, Message: u.last}
}

// consume attaches a consumer, which gets two messages.
func (u *holdingClient) consume(c queue.Consumer) {
	u.Attach(c, &Receiver{Deliver: func([]queue.Delivery, entry.GroupID, uint32) {}}, func(error) {})
	u.answer()
	u.hear("b2", 1, groupmsg.Deliver{Deliveries: []queue.Delivery{u.nextDelivery(c), u.nextDelivery(c)}})
}

func (u *holdingClient) cancel(id queue.ConsumerID) {
	u.Detach(id, func() {})
	u.answer()
}

func (u *holdingClient) get(channel queue.ChannelID, q entry.QueueID) {
	u.Get(q, channel, false, func(GetReply) {})
	u.answer(u.nextDelivery(queue.Consumer{Channel: channel, Queue: q}))
}

// ackLast acks the latest delivery.
func (u *holdingClient) ackLast(channel queue.ChannelID, q entry.QueueID) {
	delete(u.held, claim{channel, q, u.last})
	ranges := []entry.Range{{First: u.last, Last: u.last}}
	u.Submit(&Submission{Ops: raftgroup.TakeOps(), Settlements: []groupmsg.Settlement{{Channel: channel, Queue: q, Ranges: ranges}}})
}

// claimsAtNextLeader returns the messages that the Client reports to a new leader before the end of its report.
func (u *holdingClient) claimsAtNextLeader() map[claim]bool {
	var sent []groupmsg.Body
	u.Remote = link(func(m groupmsg.Message) bool {
		sent = append(sent, m.Body)
		return true
	})
	u.ledBy("b3", 2)
	claims := map[claim]bool{}
	isEnd := func(b groupmsg.Body) bool { _, yes := b.(groupmsg.Resumed); return yes }
	for _, b := range sent[:slices.IndexFunc(sent, isEnd)] {
		_, isAttach := b.(groupmsg.Attach)
		if _, isUnacked := b.(groupmsg.Unacked); !isAttach && !isUnacked {
			continue
		}
		named := groupmsg.SubjectOf(b)
		c := claim{channel: named.Channel, queue: named.Queue}
		for _, r := range named.Messages {
			for c.message = r.First; c.message <= r.Last; c.message++ {
				claims[c] = true
				if isAttach && u.held[c] != named.Consumer {
					u.t.Errorf("consumer %d claims %+v, want only its own messages to count against its prefetch", named.Consumer, c)
				}
			}
		}
	}
	return claims
}

// A new leader delivers again each message that no channel claims.
func TestANewLeaderLearnsOfEveryUnackedMessage(t *testing.T) {
	u := &holdingClient{clientUnderTest: newClientUnderTest(t, 3), held: map[claim]queue.ConsumerID{}}
	u.ledBy("b2", 1)
	// One channel holds messages of several queues, and has got them in another way from each.
	u.consume(queue.Consumer{ID: 1, Channel: 1, Queue: 1})
	u.ackLast(1, 1)
	u.get(1, 2)
	u.consume(queue.Consumer{ID: 2, Channel: 1, Queue: 3})
	u.cancel(2)
	u.consume(queue.Consumer{ID: 3, Channel: 1, Queue: 4})
	u.consume(queue.Consumer{ID: 4, Channel: 1, Queue: 4})
	u.consume(queue.Consumer{ID: 5, Channel: 1, Queue: 5})
	u.get(1, 5)
	u.consume(queue.Consumer{ID: 6, Channel: 1, Queue: 6, NoAck: true})
	u.consume(queue.Consumer{ID: 7, Channel: 1, Queue: 7, NoAck: true})
	u.cancel(7)
	// Other channels hold messages of the first queue.
	u.get(2, 1)
	u.get(3, 1)
	u.consume(queue.Consumer{ID: 8, Channel: 3, Queue: 1, NoAck: true})

	claims := u.claimsAtNextLeader()
	for c := range u.held {
		if !claims[c] {
			t.Errorf("BROKEN PROMISE: the new leader does not learn of the unacked message %+v", c)
		}
		delete(claims, c)
	}
	if len(claims) > 0 {
		t.Errorf("the Client claims %v, want only messages that its channels hold", claims)
	}
}
