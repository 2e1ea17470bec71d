package broker_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/replicate"
)

const (
	atMajority = replicate.QuorumMajority
	atLeader   = replicate.QuorumLeader
	atAll      = replicate.QuorumAll
)

// fiveReplicas makes an AMQP server assume five replicas.
func fiveReplicas(c *frontConfig) { c.Replicas = 5 }

func TestAckQuorumAboveCopyCountIsRefused(t *testing.T) {
	t.Parallel()
	_, address := serveFront(t, broker.StartInMemory(t, 1), fiveReplicas)
	c := bt.OpenChannelRaw(t, address)
	declare := func(q any, change ...func(*amqp.QueueDeclare)) {
		m := &amqp.QueueDeclare{Queue: "q"}
		bt.AckQuorum(q)(m)
		for _, f := range change {
			f(m)
		}
		c.Send(1, m)
	}
	declare(int32(6))
	c.ExpectChannelError(406, "PRECONDITION_FAILED - ack quorum 6 of queue 'q' in vhost '/' is above the cluster's limit of 5 replicas")
	c.OpenChannel(1)
	declare("most")
	if m := bt.Receive[*amqp.ChannelClose](c, 1); m.ReplyCode != 406 || !strings.Contains(m.ReplyText, "x-ack-quorum") {
		t.Errorf("got %+v, want 406 about x-ack-quorum", m)
	}
	c.Send(1, &amqp.ChannelCloseOk{})
	c.OpenChannel(1)
	// An in-memory queue has one replica, so no quorum applies.
	declare(int32(6), func(m *amqp.QueueDeclare) { m.Durable = false })
	bt.Receive[*amqp.QueueDeclareOk](c, 1)
	bt.Call[*amqp.ConfirmSelectOk](c, &amqp.ConfirmSelect{})
	c.Publish("", "q", "a")
	c.Publish("", "q", "b", bt.AtLeast("all"))
	c.ExpectAcks(1, 2)
	c.Publish("", "q", "c", bt.AtLeast("most"))
	c.ExpectChannelError(406, "PRECONDITION_FAILED - invalid x-ack-quorum header: it must be leader, majority, all or a number of replicas from 1 to 5")
}

// quorumRecorder records the quorum of each submission to a group.
type quorumRecorder struct {
	messaging.Group
	mu      *sync.Mutex
	quorums *[]replicate.Quorum
}

func (r quorumRecorder) Submit(s *gateway.Submission) {
	r.mu.Lock()
	*r.quorums = append(*r.quorums, s.Quorum)
	r.mu.Unlock()
	r.Group.Submit(s)
}

// Publishes share a submission only if they have the same quorum. Ops that need no confirm, such as
// acks, use the quorum "majority".
func TestASubmissionHasOneQuorum(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var quorums []replicate.Quorum
	_, address := serveFront(t, broker.StartInMemory(t, 1), wrapGroups(func(_ groupID, g messaging.Group) messaging.Group {
		return quorumRecorder{g, &mu, &quorums}
	}), fiveReplicas)
	c := bt.OpenChannelRaw(t, address)
	for name, q := range map[string]any{"weak": "leader", "two": 2, "usual": "majority"} {
		c.Declare(name, bt.AckQuorum(q))
	}
	bt.Call[*amqp.QueueBindOk](c, &amqp.QueueBind{Queue: "weak", Exchange: "amq.fanout"})
	bt.Call[*amqp.QueueBindOk](c, &amqp.QueueBind{Queue: "two", Exchange: "amq.fanout"})
	expect := func(what string, want ...replicate.Quorum) {
		t.Helper()
		mu.Lock()
		defer mu.Unlock()
		if len(quorums) != len(want) {
			t.Errorf("%s: the quorums are %v, want %v", what, quorums, want)
			return
		}
		for i := range want {
			if quorums[i] != want[i] {
				t.Errorf("%s: the quorums are %v, want %v", what, quorums, want)
			}
		}
		quorums = quorums[:0]
	}
	publish := func(exchange, key string, least any) []byte {
		m, p := &amqp.BasicPublish{Exchange: exchange, RoutingKey: key}, &amqp.Properties{}
		if least != nil {
			bt.AtLeast(least)(m, p)
		}
		return amqp.AppendContent(amqp.AppendMethod(nil, 1, m), 1, 4096, p.Append(nil), []byte("body"))
	}
	send := func(frames ...[]byte) {
		t.Helper()
		var b []byte
		for _, f := range frames {
			b = append(b, f...)
		}
		c.Write(b)
	}

	send(publish("", "weak", nil), publish("", "weak", "all"))
	c.ExpectSilence()
	expect("publishes without confirms", atMajority)

	bt.Call[*amqp.ConfirmSelectOk](c, &amqp.ConfirmSelect{})
	send(publish("", "usual", nil), publish("", "usual", nil), publish("", "usual", "all"), publish("", "usual", nil))
	c.ExpectAcks(1, 4)
	expect("one publish with the quorum \"all\" among publishes with the default quorum", atMajority, atAll, atMajority)
	send(publish("", "weak", nil), publish("", "weak", 2), publish("amq.fanout", "", nil))
	c.ExpectAcks(5, 7)
	expect("two publishes to the queue with the quorum \"leader\", and a fanout to two queues", atLeader, atMajority, 2)
	c.Publish("", "weak", strings.Repeat("x", 300_000), bt.AtLeast(4))
	c.ExpectAcks(8, 8)
	expect("a large publish that is submitted alone", 4)
	c.Publish("", "weak", strings.Repeat("x", 9_000))
	c.ExpectAcks(9, 9)
	expect("a publish that spans several frames", atLeader)
	ok, _, _ := c.Get("weak")
	c.Send(1, &amqp.BasicAck{DeliveryTag: ok.DeliveryTag})
	c.ExpectSilence()
	expect("an ack", atMajority)

	d := bt.OpenChannelRaw(t, address)
	bt.Call[*amqp.TxSelectOk](d, &amqp.TxSelect{})
	d.Publish("", "weak", "a")
	d.Publish("amq.fanout", "", "b")
	bt.Call[*amqp.TxCommitOk](d, &amqp.TxCommit{})
	expect("a transaction", 2)
	ok, _, _ = d.Get("weak")
	d.Publish("", "weak", "c")
	d.Send(1, &amqp.BasicAck{DeliveryTag: ok.DeliveryTag})
	bt.Call[*amqp.TxCommitOk](d, &amqp.TxCommit{})
	expect("a transaction with an ack", atMajority)
}
