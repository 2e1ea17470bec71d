package broker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/replicate"
)

func TestLeaderQuorumConfirmsAndMayLoseUnreplicatedMessages(t *testing.T) {
	t.Parallel()
	untilUndisturbed(t, loseUnreplicatedMessage)
}

func loseUnreplicatedMessage(t *testing.T) bool {
	c, leader, mirrors := startLeaderAndMirrors(t)
	p := bt.Confirming(t, c.Address(leader))
	p.Declare("weak", bt.AckQuorum("leader"))
	p.Declare("usual", bt.DurableQueue)
	p.Publish("", "weak", "kept")
	p.Publish("", "usual", "kept")
	p.ExpectAcks(1, 2)

	tenure := c.beginTenure(leader)
	c.dropRaftFrom(leader, mirrors...)
	p.Publish("", "usual", "waits")
	p.Publish("", "weak", "waits", bt.AtLeast("majority"))
	p.Publish("", "weak", "lost")
	if !tenure.expectAck(p, 5) {
		return false
	}
	c.cut(leader)
	if !tenure.lasts() {
		return false
	}

	next := c.Leader(bt.FirstGroup, leader)
	q := bt.OpenChannelRaw(t, c.Address(next))
	q.ExpectQueue("weak", "kept")
	q.ExpectQueue("usual", "kept")
	return true
}

func TestLeaderQuorumStopsConfirmingWithoutMajority(t *testing.T) {
	t.Parallel()
	c, leader, mirrors := startLeaderAndMirrors(t)
	p := bt.Confirming(t, c.Address(leader))
	p.Declare("weak", bt.AckQuorum("leader"))
	c.dropRaftFrom(leader, mirrors...)
	c.dropRaftFrom(mirrors[0], mirrors[1]) // Keep the mirrors from electing a new leader, which would confirm the publish.
	c.dropRaftFrom(mirrors[1], mirrors[0])
	c.Eventually("the leader to notice that its mirrors are lost", func() bool {
		hears := make(chan bool, 1)
		g := c.Brokers[leader].Groups().Get(bt.FirstGroup)
		g.Loop().Call(func() {
			hears <- slices.ContainsFunc(g.Node().Mirrors(nil), func(m replicate.Mirror) bool { return m.Heard })
		})
		return !<-hears
	})
	p.Publish("", "weak", "waits")
	p.ExpectSilence()
	c.acceptRaftFrom(leader, mirrors...)
	c.acceptRaftFrom(mirrors[0], mirrors[1])
	c.acceptRaftFrom(mirrors[1], mirrors[0])
	p.ExpectAck(1)
	p.ExpectQueue("weak", "waits")
}

// With an ack quorum of 2 and 5 replicas, a confirmed message may be on the leader and one mirror only.
// When the leader is lost, that mirror must be promoted. A majority vote alone would not ensure this.
func TestQuorumTwoOfFiveSurvivesLeaderLoss(t *testing.T) {
	// This test is not parallel: other clusters in this process would make its brokers time out.
	for round := range 3 {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			untilUndisturbed(t, func(t *testing.T) bool { return loseLeaderOfFive(t, round) })
		})
	}
}

// loseLeaderOfFive lets only the mirror with the given index receive some messages, and then cuts the leader off.
func loseLeaderOfFive(t *testing.T, mirror int) bool {
	c := startCluster(t, 5, func(c *broker.Config) { c.Copies = 5 })
	leader := c.PreferredLeader(bt.FirstGroup)
	mirrors := c.Others(leader)
	keeps := mirrors[mirror]
	p := bt.Confirming(t, c.Address(leader))
	p.Declare("q", bt.AckQuorum(2))
	p.Publish("", "q", "first")
	p.ExpectAcks(1, 1)
	tenure := c.beginTenure(leader)
	c.applied(bt.FirstGroup, leader, mirrors...)
	c.dropRaftFrom(leader, c.Others(leader, keeps)...)
	want := []string{"first"}
	for i := range 20 {
		want = append(want, fmt.Sprint(i))
		p.Publish("", "q", want[i+1])
	}
	p.ExpectAcks(2, 21)
	c.cut(leader)

	// A leader that has stepped down before the cut takes part in the election, or is not replaced at all.
	lasted := tenure.lasts()
	if lasted {
		promotion := c.promotion(keeps, bt.FirstGroup, tenure.term)
		if len(promotion.Positions) < 4 {
			t.Fatalf("the promotion is %+v, want the log positions of 4 brokers", promotion)
		}
		if promotion.To != keeps || !promotion.Clean || promotion.Positions[0].Broker != keeps {
			t.Errorf("want a clean promotion of %s, which had all entries; got %+v", keeps, promotion)
		}
		for _, s := range promotion.Positions[1:] {
			if s.Position.Compare(promotion.Positions[0].Position) >= 0 {
				t.Errorf("the log positions are %+v, want the first to be higher than all others", promotion.Positions)
			}
		}
	}
	// The confirmed messages must survive in either case.
	c.Leader(bt.FirstGroup, leader)
	other := c.Others(leader, keeps)[0]
	bt.OpenChannelRaw(t, c.Address(other)).ExpectQueue("q", want...)
	return lasted
}

func TestMajorityQuorumNeedsTwoOfThreeBrokers(t *testing.T) {
	t.Parallel()
	c, leader, mirrors := startLeaderAndMirrors(t)
	p := bt.Confirming(t, c.Address(leader))
	p.Declare("usual", bt.DurableQueue)
	p.Declare("two", bt.AckQuorum("2"))
	c.Stop(mirrors[0])
	p.Publish("", "usual", "a")
	p.Publish("", "two", "a")
	p.ExpectAcks(1, 2)
	c.dropRaftFrom(leader, mirrors[1])
	p.Publish("", "usual", "b")
	p.Publish("", "two", "b")
	p.ExpectSilence()
	c.acceptRaftFrom(leader, mirrors[1])
	p.ExpectAcks(3, 4)
}

func TestUnmetQuorumAllIsNackedAfterTimeout(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(c *broker.Config) { c.PublishTimeout, c.AckQuorum = 500*time.Millisecond, "all" })
	leader := c.PreferredLeader(bt.FirstGroup)
	mirrors := c.Others(leader)
	here, there := bt.Confirming(t, c.Address(leader)), bt.Confirming(t, c.Address(mirrors[0]))
	here.Declare("q", bt.DurableQueue)
	c.Stop(mirrors[1])
	here.Publish("", "q", "here")
	there.Publish("", "q", "there")
	for _, p := range []*bt.Raw{here, there} {
		if m := bt.Receive[*amqp.BasicNack](p, 1); m.DeliveryTag != 1 {
			t.Errorf("got %+v, want the nack of publish 1", m)
		}
	}
	g := c.Brokers[leader].Groups().Get(bt.FirstGroup)
	c.Eventually("the leader to stop waiting for the quorum", func() bool {
		state, err := raftgroup.Ask(t.Context(), g.Loop(), g.Loop().String)
		return err == nil && strings.HasSuffix(state, " 0 waiting for a quorum")
	})
	c.Start(mirrors[1])
	c.Eventually("a publish to be acked after the mirror has caught up", func() bool {
		here.Publish("", "q", "again")
		_, m := here.Method()
		return m.ID() == amqp.IDBasicAck
	})
}

func TestAPausedLeaderStepsDownBeforeItHandlesRequests(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	leader := c.PreferredLeader(bt.FirstGroup)
	g := c.Brokers[leader].Groups().Get(bt.FirstGroup)
	roles := make(chan replicate.Role, 1)
	l := g.Loop()
	l.Call(func() {
		<-time.After(time.Second + 50*time.Millisecond) // Simulate a pause longer than raft's election timeout.
		// The leader steps down in its loop's next round.
		l.Call(func() { l.Call(func() { roles <- g.Node().Status().Role }) })
	})
	if role := <-roles; role == replicate.Leader {
		t.Error("the broker still leads after its pause")
	}
	c.Leader(bt.FirstGroup)
}
