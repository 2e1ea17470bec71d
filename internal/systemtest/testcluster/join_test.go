package testcluster

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const (
	// joinGroups is the number of queue groups that the brokers share. Each group has one queue with
	// clients and one queue with a backlog.
	joinGroups   = 5
	joinReplicas = 3
	// joinRate is the total publish rate, per second, on the first three brokers.
	joinRate = 2000
	// joinedRate is the rate of each publisher on a broker that has joined.
	joinedRate = 10
	// longestPublish is the extra latency allowed for a publish while brokers join and replicas of
	// groups move. It is added to a measured baseline, so that a busy machine does not fail the test.
	longestPublish = time.Second
	// lookPause is the interval for polling the cluster's status. Each poll costs the brokers CPU time.
	lookPause = 100 * time.Millisecond
)

var joins = flag.Int("joins", 0, "number of rounds in which two brokers join a cluster of three; 0 skips the test")

// joinArguments are queue arguments that put each new queue in the group with the fewest queues.
var joinArguments = amqp091.Table{"x-queue-type": "quorum", "x-queue-leader-locator": "balanced"}

// Two brokers join a cluster of three under load. Each gets its share of the queue groups and
// serves its own clients. Meanwhile the test kills and restarts a broker in three situations: just
// after it began to join, while it receives a replica of a group, and while it sends such a replica.
func TestBrokersJoinUnderLoad(t *testing.T) {
	if *joins == 0 {
		t.Skip("skipped: runs with -joins N (make suite NAME=members)")
	}
	for round := range *joins {
		t.Run(fmt.Sprint("round ", round+1), func(t *testing.T) {
			j := startJoining(t)
			before := j.during("baseline, before any broker joins", func() { j.wait(2 * time.Second) })
			var fourth *Broker
			s := j.during("while the fourth broker joins", func() {
				fourth = j.join()
				j.settles(fourth)
			})
			if s.Publish.Length > longestPublish+before.Publish.Length {
				j.fail(fmt.Errorf("a publish took %v while a broker joined, too far above the baseline of %v", s.Publish.Length, before.Publish.Length))
			}
			j.play(Killed, j.leader(), time.Second)

			fifth := j.join()
			j.until("b5 is listed as a member", func() bool {
				view, err := j.cluster.Brokers[0].view(j.ctx)
				return err == nil && state(view, fifth) != ""
			})
			j.play(Killed, fifth, 0)
			if j.moves(fifth) != nil {
				j.play(Killed, fifth, 0)
			}
			if *long {
				if leader := j.moves(fifth); leader != nil {
					j.play(Killed, leader, time.Second)
				}
			}
			j.settles(fifth)
			if *long {
				for _, b := range j.cluster.Brokers {
					j.play(Killed, b, time.Second)
				}
			}
			j.judge()
			for n, queue := range j.waiting {
				j.empty(queue, []*Broker{fourth, fifth}[n%2])
			}
		})
	}
}

// joining is a cluster that brokers join.
type joining struct {
	*run
	waiting []string // queues with a backlog and no consumers
	each    uint64   // the number of messages in each backlog
}

// startJoining starts three brokers. Each group gets one queue with clients and one with a backlog.
func startJoining(t *testing.T) *joining {
	t.Helper()
	j := &joining{
		run: startConfig(t, Config{
			Dir: directory(t), Brokers: 3, Args: []string{"--groups", fmt.Sprint(joinGroups), "--copies", fmt.Sprint(joinReplicas)}, Direct: true,
		}),
		each: uint64(times(2000, 20_000)),
	}
	first := j.cluster.Brokers[0]
	var worked []string
	for n := range joinGroups {
		worked, j.waiting = append(worked, fmt.Sprint("worked-", n)), append(j.waiting, fmt.Sprint("waiting-", n))
	}
	groups := make(map[uint32]int)
	for _, queue := range slices.Concat(worked, j.waiting) {
		j.must(declare([]*Broker{first}, nil, queue, joinArguments))
		j.until(queue+" appears in the first broker's HTTP API", func() bool {
			q, err := first.queue(j.ctx, queue)
			if err == nil {
				groups[q.Group]++
			}
			return err == nil
		})
	}
	if len(groups) != joinGroups {
		j.fail(fmt.Errorf("the number of queues in each group is %v, want queues in every group", groups))
	}
	for _, queue := range j.waiting {
		f, err := j.cluster.StartFlood(FloodConfig{
			Queue: queue, Arguments: joinArguments, Publishers: []*Broker{first}, Window: 500, Size: 1024, Messages: j.each,
		})
		j.must(err)
		j.must(f.Wait(j.ctx))
		j.must(f.Stop(j.ctx))
	}
	j.cluster.Ledger.LeadersHandOver()
	var err error
	j.load, err = j.cluster.StartLoad(j.ctx, LoadConfig{
		Queue: worked[0], Also: worked[1:], Arguments: joinArguments, Rate: joinRate / 3 / joinGroups, Window: 100, Size: 1024, Seed: j.seed,
	})
	if err != nil {
		j.fail(err)
	}
	t.Cleanup(j.load.Close)
	return j
}

// join starts another broker, which joins the cluster.
func (j *joining) join() *Broker {
	j.t.Helper()
	b, err := j.cluster.Join()
	j.must(err)
	return b
}

// during runs a function and returns how long clients stalled meanwhile.
func (j *joining) during(what string, happens func()) StandStill {
	j.t.Helper()
	j.load.Begin()
	happens()
	s := j.load.End(j.cluster.Brokers...)
	j.t.Logf("%s: %v", what, s)
	return s
}

// settles waits until a new broker is ready and all brokers have their share of the queue groups.
// It then starts clients on the new broker.
func (j *joining) settles(b *Broker) {
	j.t.Helper()
	ctx, cancel := context.WithTimeout(j.ctx, recoverTime)
	defer cancel()
	j.must(b.AwaitReady(ctx))
	j.until(b.Name+" has its share of the groups", func() bool {
		j.wait(lookPause)
		view, err := j.cluster.Brokers[0].view(ctx)
		return err == nil && state(view, b) == "active" && shared(view)
	})
	j.cluster.Timeline.Note("the copies are balanced")
	j.must(j.load.Join(ctx, b, joinedRate))
}

// shared reports whether the cluster is balanced. In a balanced cluster no replica is moving, and each
// group has all its replicas and is led by its preferred leader. The numbers of replicas per broker
// differ by at most one.
func shared(cluster apitypes.Cluster) bool {
	replicas := make(map[string]int)
	for _, b := range cluster.Brokers {
		replicas[b.Name] = 0
	}
	for _, g := range cluster.Groups {
		if g.Kind == "topology" {
			continue
		}
		if len(g.Members) != joinReplicas || g.Leader != g.Preferred {
			return false
		}
		for _, name := range g.Members {
			replicas[name]++
		}
	}
	least, most := joinGroups, 0
	for _, n := range replicas {
		least, most = min(least, n), max(most, n)
	}
	return most <= least+1
}

// state returns a broker's membership state, or "" if it is not a member.
func state(cluster apitypes.Cluster, b *Broker) string {
	for _, member := range cluster.Brokers {
		if member.Name == b.Name {
			return member.State
		}
	}
	return ""
}

// moves waits until a broker is receiving a replica of a queue group, and returns that group's leader.
// It returns nil if the cluster becomes balanced before such a move is seen.
func (j *joining) moves(to *Broker) (leader *Broker) {
	j.t.Helper()
	j.until("a copy moves to the new broker, or the cluster is balanced", func() bool {
		j.wait(lookPause / 4)
		view, err := j.cluster.Brokers[0].view(j.ctx)
		if err != nil {
			return false
		}
		for _, g := range view.Groups {
			if g.Kind == "topology" || len(g.Members) <= joinReplicas || !slices.Contains(g.Members, to.Name) {
				continue
			}
			for _, b := range j.cluster.Brokers {
				if b.Name == g.Leader {
					leader = b
				}
			}
			j.cluster.Timeline.Note("group %d moves, and has copies at %v", g.ID, g.Members)
			return leader != nil
		}
		return state(view, to) == "active" && shared(view)
	})
	return leader
}

// empty consumes a queue's whole backlog through a broker.
func (j *joining) empty(queue string, b *Broker) {
	j.t.Helper()
	ctx, cancel := context.WithTimeout(j.ctx, recoverTime)
	defer cancel()
	f, err := j.cluster.StartFlood(FloodConfig{Queue: queue, Arguments: joinArguments, Consumers: []*Broker{b}, Window: 500, Size: 1024})
	j.must(err)
	j.until(queue+" has delivered its whole backlog", func() bool { return f.Consumed() >= j.each })
	j.must(f.Stop(ctx))
	j.drained(b, queue)
}
