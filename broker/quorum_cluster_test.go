package broker

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// These tests show what each ack quorum waits for, and which failures the weak quorums don't
// survive.

// firstGroup is the id of a cluster's first queue group.
const firstGroup entry.GroupID = 1

func ackQuorum(q any) func(*amqp.QueueDeclare) {
	return func(m *amqp.QueueDeclare) {
		durableQueue(m)
		m.Arguments = amqp.Table{queueargs.AckQuorumKey: q}
	}
}

func atLeast(q any) func(*amqp.BasicPublish, *amqp.Properties) {
	return func(_ *amqp.BasicPublish, p *amqp.Properties) { p.Headers = amqp.Table{queueargs.AckQuorumKey: q} }
}

// confirming returns a client with channel 1 in confirm mode.
func confirming(t testing.TB, address string) *rawClient {
	t.Helper()
	c := openChannelRaw(t, address)
	c.socket.patience = 3 * patience // Allow time for an election.
	call[*amqp.ConfirmSelectOk](c, &amqp.ConfirmSelect{})
	return c
}

// acked expects the confirm of one publish alone.
func (c *rawClient) acked(tag uint64) {
	c.t.Helper()
	if m := receive[*amqp.BasicAck](c, 1); m.DeliveryTag != tag || m.Multiple {
		c.t.Fatalf("got %+v, want the ack of %d", m, tag)
	}
}

// acks receives the confirms from first to last, single or multiple. Confirms for different queues
// may arrive in any order.
func (c *rawClient) acks(first, last uint64) {
	c.t.Helper()
	waiting := make(map[uint64]bool)
	for tag := first; tag <= last; tag++ {
		waiting[tag] = true
	}
	for len(waiting) > 0 {
		m := receive[*amqp.BasicAck](c, 1)
		if !waiting[m.DeliveryTag] {
			c.t.Fatalf("got %+v, want acks of %v", m, slices.Sorted(maps.Keys(waiting)))
		}
		maps.DeleteFunc(waiting, func(tag uint64, _ bool) bool {
			return tag == m.DeliveryTag || m.Multiple && tag < m.DeliveryTag
		})
	}
}

// drain gets all messages of a queue.
func (c *rawClient) drain(queue string) (bodies []string) {
	c.t.Helper()
	for {
		c.send(1, &amqp.BasicGet{Queue: queue, NoAck: true})
		switch _, m := c.method(); m.(type) {
		case *amqp.BasicGetOk:
			_, body := c.content()
			bodies = append(bodies, body)
		case *amqp.BasicGetEmpty:
			return bodies
		default:
			c.t.Fatalf("got %T, want get-ok or get-empty", m)
		}
	}
}

func TestTheLeadersQuorumNeedsNoMirrorAndLosesWhatOnlyTheLeaderHad(t *testing.T) {
	c := startCluster(t, 3)
	leader := c.leader(firstGroup)
	mirrors := c.others(leader)
	p := confirming(t, c.address(leader))
	p.declare("weak", ackQuorum("leader"))
	p.declare("usual", durableQueue)
	p.publish("", "weak", "kept")
	p.publish("", "usual", "kept")
	p.acks(1, 2)

	c.dropRaftFrom(leader, mirrors...)
	p.publish("", "usual", "waits")
	p.publish("", "weak", "waits", atLeast("majority"))
	p.publish("", "weak", "lost")
	p.acked(5)
	c.cut(leader)

	next := c.leader(firstGroup, leader)
	q := openChannelRaw(t, c.address(next))
	if got := q.drain("weak"); !slices.Equal(got, []string{"kept"}) {
		t.Errorf("the next leader's queue has %q, want only kept", got)
	}
	if got := q.drain("usual"); !slices.Equal(got, []string{"kept"}) {
		t.Errorf("the next leader's queue has %q, want only kept", got)
	}
}

func TestTheLeadersQuorumEndsWithItsMajority(t *testing.T) {
	c := startCluster(t, 3)
	leader := c.leader(firstGroup)
	mirrors := c.others(leader)
	p := confirming(t, c.address(leader))
	p.declare("weak", ackQuorum("leader"))
	c.dropRaftFrom(leader, mirrors...)
	c.dropRaftFrom(mirrors[0], mirrors[1]) // Otherwise they would elect a leader, which would confirm.
	c.dropRaftFrom(mirrors[1], mirrors[0])
	c.eventually("the leader to miss its mirrors", func() bool {
		hears := make(chan bool, 1)
		g := c.brokers[leader].groups.Get(firstGroup)
		g.Loop().Call(func() { hears <- g.Node().HeardFromMajority() })
		return !<-hears
	})
	p.publish("", "weak", "waits")
	p.silent()
	c.acceptRaftFrom(leader, mirrors...)
	c.acceptRaftFrom(mirrors[0], mirrors[1])
	c.acceptRaftFrom(mirrors[1], mirrors[0])
	p.acked(1)
	if got := p.drain("weak"); !slices.Equal(got, []string{"waits"}) {
		t.Errorf("the queue has %q, want only waits", got)
	}
}

// With a quorum of 2 among 5, only the leader and one mirror may have a confirmed message. When the
// leader is lost, that mirror must be promoted. A majority vote alone would not ensure that.
func TestTwoOfFiveSurviveTheLeadersLoss(t *testing.T) {
	for round := range 3 {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			c := startCluster(t, 5, func(c *Config) { c.Copies = 5 })
			leader := c.lasting(firstGroup)
			mirrors := c.others(leader)
			keeps := mirrors[round%len(mirrors)]
			p := confirming(t, c.address(leader))
			p.declare("q", ackQuorum(2))
			p.publish("", "q", "first")
			p.acks(1, 1)
			c.applied(firstGroup, leader, mirrors...)
			c.dropRaftFrom(leader, c.others(leader, keeps)...)
			want := []string{"first"}
			for i := range 20 {
				want = append(want, fmt.Sprint(i))
				p.publish("", "q", want[i+1])
			}
			p.acks(2, 21)
			term := c.term(leader, firstGroup)
			c.cut(leader)

			promotion := c.promotion(keeps, firstGroup, term)
			if promotion.To != keeps || !promotion.Clean || promotion.Positions[0].Broker != keeps {
				t.Errorf("want a clean promotion of %s, which had all entries; got %+v", keeps, promotion)
			}
			if len(promotion.Positions) < 4 {
				t.Errorf("too few positions: %+v", promotion.Positions)
			}
			for _, s := range promotion.Positions[1:] {
				if s.Position.Compare(promotion.Positions[0].Position) >= 0 {
					t.Errorf("the positions are %+v, want all others below the first", promotion.Positions)
				}
			}
			c.leader(firstGroup, leader)
			other := c.others(leader, keeps)[0]
			if got := openChannelRaw(t, c.address(other)).drain("q"); !slices.Equal(got, want) {
				t.Errorf("the next leader has %q, want %q", got, want)
			}
		})
	}
}

func TestAMajorityNeedsNoMore(t *testing.T) {
	c := startCluster(t, 3)
	leader := c.leader(firstGroup)
	mirrors := c.others(leader)
	p := confirming(t, c.address(leader))
	p.declare("usual", durableQueue)
	p.declare("two", ackQuorum("2"))
	c.stop(mirrors[0])
	p.publish("", "usual", "a")
	p.publish("", "two", "a")
	p.acks(1, 2)
	c.dropRaftFrom(leader, mirrors[1])
	p.publish("", "usual", "b")
	p.publish("", "two", "b")
	p.silent()
	c.acceptRaftFrom(leader, mirrors[1])
	p.acks(3, 4)
}

func TestAllWaitForABrokerThatIsDown(t *testing.T) {
	c := startCluster(t, 3)
	leader := c.leader(firstGroup)
	mirrors := c.others(leader)
	p := confirming(t, c.address(mirrors[0]))
	p.declare("usual", durableQueue)
	p.declare("all", ackQuorum("all"))
	p.declare("three", ackQuorum(3))
	p.publish("", "all", "0")
	p.publish("", "usual", "0", atLeast(3))
	p.acks(1, 2)

	c.stop(mirrors[1])
	p.publish("", "all", "1")
	p.publish("", "three", "1")
	p.publish("", "usual", "1", atLeast("all"))
	p.publish("", "usual", "2")
	p.acked(6) // This confirm doesn't wait for the earlier ones.

	// Pending publishes keep waiting under the next leader, and are enqueued once.
	g := c.brokers[leader].groups.Get(firstGroup)
	g.Loop().Call(func() {
		for _, m := range g.Node().Mirrors(nil) {
			if c.brokers[leader].layout.Name(m.ID) != mirrors[0] {
				continue
			}
			if err := g.Node().TransferLeader(m.ID); err != nil {
				t.Error(err)
			}
		}
	})
	c.eventually("the other leader", func() bool { return c.leader(firstGroup) == mirrors[0] })
	p.publish("", "usual", "3")
	p.acked(7)
	c.start(mirrors[1])
	p.acks(3, 5)
	if got := p.drain("all"); !slices.Equal(got, []string{"0", "1"}) {
		t.Errorf("queue all has %q, want 0 1", got)
	}
	if got := p.drain("usual"); !slices.Equal(got, []string{"0", "1", "2", "3"}) {
		t.Errorf("queue usual has %q, want 0 1 2 3", got)
	}
}

func TestPublishesThatWaitForAllAreNackedAfterTheTimeout(t *testing.T) {
	c := startCluster(t, 3, func(c *Config) { c.PublishTimeout, c.AckQuorum = 500*time.Millisecond, "all" })
	leader := c.leader(firstGroup)
	mirrors := c.others(leader)
	here, there := confirming(t, c.address(leader)), confirming(t, c.address(mirrors[0]))
	here.declare("q", durableQueue)
	c.stop(mirrors[1])
	here.publish("", "q", "here")
	there.publish("", "q", "there")
	for _, p := range []*rawClient{here, there} {
		if m := receive[*amqp.BasicNack](p, 1); m.DeliveryTag != 1 {
			t.Errorf("got %+v, want the nack of publish 1", m)
		}
	}
	g := c.brokers[leader].groups.Get(firstGroup)
	c.eventually("the leader to give up", func() bool {
		state, err := raftgroup.Ask(t.Context(), g.Loop(), g.Loop().String)
		return err == nil && strings.HasSuffix(state, " 0 waiting for a quorum")
	})
	c.start(mirrors[1])
	here.publish("", "q", "again")
	here.acked(2)
}

func TestAPausedLeaderStepsDownBeforeItHandlesRequests(t *testing.T) {
	c := startCluster(t, 3)
	leader := c.leader(firstGroup)
	g := c.brokers[leader].groups.Get(firstGroup)
	roles := make(chan replicate.Role, 1)
	l := g.Loop()
	l.Call(func() {
		<-time.After(time.Second + 50*time.Millisecond) // As if stopped for longer than raft's election timeout.
		// In the next round it steps down.
		l.Call(func() { l.Call(func() { roles <- g.Node().Status().Role }) })
	})
	if role := <-roles; role == replicate.Leader {
		t.Error("the broker still leads after its pause")
	}
	c.leader(firstGroup)
}
