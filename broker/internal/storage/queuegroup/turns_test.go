package queuegroup

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// takeTurns attaches a single active consumer to the stream 9. The peer records "start" and "stop".
func (p *peerUnderTest) takeTurns(id queue.ConsumerID) {
	p.consume(id, ofTheStream)
	p.takeTurnsAt(id, 0)
}

func ofTheStream(c *queue.Consumer) { c.Queue = 9 }

func (p *peerUnderTest) takeTurnsAt(id queue.ConsumerID, partition uint64) {
	p.TakeTurns(id, groupmsg.Turn{Name: "n", Partition: partition, Joined: uint64(id)}, func(active bool, _ uint64) {
		p.got = append(p.got, map[bool]string{true: "start", false: "stop"}[active])
	})
}

// loseActiveConsumer gives two peers a consumer each. The leader then loses the broker of the active one.
func (u *leaderUnderTest) loseActiveConsumer(former, successor *peerUnderTest) {
	former.Submit(&gateway.Submission{Ops: queue.AppendCreate(raftgroup.TakeOps(), 9, queue.Settings{Stream: queue.StreamSettings{SegmentBytes: 100, FilterBytes: 16}})})
	u.run()
	former.takeTurns(1)
	former.expect("start")
	successor.takeTurns(2)
	u.run()

	former.LaneBroken("leader")
	u.BrokerLost(former.name)
	u.run()
}

func TestASuccessorWaitsForTheLeaseAndKeepsItsTurn(t *testing.T) {
	u, former, successor := newLeaderWithTwoPeers(t)
	u.loseActiveConsumer(former, successor)
	u.clock = u.clock.Add(gateway.TurnLease - time.Millisecond)
	successor.expect("")
	if due, _ := u.Group.NextDue(); !due.Equal(u.clock.Add(time.Millisecond)) {
		t.Errorf("the leader wakes at %v, want the end of the lease", due)
	}
	u.clock = u.clock.Add(time.Millisecond)
	successor.expect("start")

	former.LaneRestored("leader")
	successor.expect("")
	if former.cancels != 1 {
		t.Errorf("the former consumer was cancelled %d times, want once", former.cancels)
	}
}

func TestAnIdleGroupWakesForTheSuccessor(t *testing.T) {
	u := newConfiguredLeader(t, raftgroup.Config{Clustered: true}, "b1", "b2")
	former, successor := u.peers[0], u.peers[1]
	u.loseActiveConsumer(former, successor)
	end := u.clock.Add(gateway.TurnLease)
	for !u.Quiescent() && u.clock.Before(end) {
		successor.expect("")
		u.clock = u.clock.Add(raftgroup.TickInterval)
		u.Loop.Tick()
	}
	if !u.Quiescent() {
		t.Fatal("the group is awake throughout the lease, want it quiescent")
	}
	u.clock = end
	u.Loop.Tick()
	successor.expect("start")
}

// slowCommits applies no entry while holds returns true.
type slowCommits struct {
	raftgroup.Consensus
	holds func() bool
}

func (c *slowCommits) Advance(apply replicate.Apply) (more bool, err error) {
	if c.holds() {
		return false, nil
	}
	return c.Consensus.Advance(apply)
}

// On a super stream, the turn may be meant for a consumer that leaves before that turn is stored.
func TestAConsumerThatLeavesBeforeItsTurnEndsNoOtherTurn(t *testing.T) {
	u, staying, leaving := newLeaderWithTwoPeers(t)
	staying.Submit(&gateway.Submission{Ops: queue.AppendCreate(raftgroup.TakeOps(), 9, queue.Settings{Stream: queue.StreamSettings{SegmentBytes: 100, FilterBytes: 16}})})
	u.run()
	staying.consume(1, ofTheStream)
	leaving.consume(2, ofTheStream)
	u.run()
	commits := &slowCommits{Consensus: u.consensus, holds: func() bool { return true }}
	u.setConsensus(commits)
	staying.takeTurnsAt(1, 2)
	u.run()
	leaving.takeTurnsAt(2, 2)
	u.run()
	commits.holds = func() bool { return u.turns.epochOf(team{9, "n"}) > 0 } // The first consumer's turn is stored, too late.
	u.run()
	leaving.Detach(2, func() {})
	u.run()
	commits.holds = func() bool { return false }
	staying.expect("start")
	if staying.cancels != 0 {
		t.Errorf("the consumer that stays was cancelled %d times, want never", staying.cancels)
	}
}
