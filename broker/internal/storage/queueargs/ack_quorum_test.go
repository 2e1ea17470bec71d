package queueargs

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/replicate"
)

const (
	atMajority = replicate.QuorumMajority
	atLeader   = replicate.QuorumLeader
	atAll      = replicate.QuorumAll
)

func TestAckQuorumsMapToDiskCounts(t *testing.T) {
	for _, r := range []struct {
		replicas     int
		name         string
		want         replicate.Quorum
		disks        int
		beforeCommit bool
	}{
		{1, "leader", atMajority, 1, false}, {1, "1", atMajority, 1, false}, {1, "majority", atMajority, 1, false}, {1, "all", atAll, 1, false},
		{2, "leader", atLeader, 1, true}, {2, "2", 2, 2, false}, {2, "all", atAll, 2, false},
		{3, "leader", atLeader, 1, true}, {3, "1", atLeader, 1, true}, {3, "2", 2, 2, false}, {3, "3", 3, 3, false},
		{5, "", atMajority, 3, false}, {5, "2", 2, 2, true}, {5, "3", 3, 3, false}, {5, "4", 4, 4, false}, {5, "all", atAll, 5, false},
		{4, "2", 2, 2, true}, {4, "3", 3, 3, false},
		{3, "5", atAll, 3, false}, // The queue was declared when there were more replicas.
	} {
		k := NewAckQuorums(r.replicas, "majority")
		if q := k.parse(r.name); q != r.want || k.Disks(q) != r.disks || k.beforeCommit(q) != r.beforeCommit {
			t.Errorf("got quorum %d, %d disks, beforeCommit %v; want %+v", q, k.Disks(q), k.beforeCommit(q), r)
		}
	}
	k := NewAckQuorums(3, "all")
	if q := k.OfQueue(&topology.Queue{Group: 1}); q != atAll {
		t.Errorf("the default quorum is %d, want QuorumAll", q)
	}
	if q := k.OfQueue(&topology.Queue{Group: entry.Volatile + 2, AckQuorum: "all"}); q != atMajority {
		t.Errorf("an in-memory queue's quorum is %d, want the majority", q)
	}
}

func TestAHeaderOnlyRaisesTheQuorum(t *testing.T) {
	k := NewAckQuorums(5, "majority")
	for _, r := range []struct{ queue, header, want replicate.Quorum }{
		{atMajority, atLeader, atMajority}, {atMajority, 2, atMajority}, {atMajority, 4, 4}, {atMajority, atAll, atAll},
		{atLeader, atLeader, atLeader}, {atLeader, atMajority, atMajority}, {atLeader, atAll, atAll},
		{atLeader, 2, atMajority}, // Raised to the majority: elections look for confirmed entries by the queues' quorums only.
		{2, atLeader, 2}, {2, 2, 2}, {2, atMajority, atMajority}, {2, 4, 4},
		{4, atMajority, 4}, {4, atAll, atAll}, {atAll, 4, atAll}, {atAll, atLeader, atAll},
	} {
		if q := k.ForPublish(r.queue, r.header); q != r.want {
			t.Errorf("queue quorum %d and header quorum %d give %d, want %d", r.queue, r.header, q, r.want)
		}
	}
}

func TestTheStrongerQuorumStaysStrongerWhileAGroupChangesItsSize(t *testing.T) {
	for _, c := range []struct {
		replicas         int
		weaker, stronger replicate.Quorum
	}{
		{1, atLeader, atMajority}, {1, atLeader, atAll}, {5, 2, atMajority}, {5, atMajority, atAll},
	} {
		k := NewAckQuorums(c.replicas, "")
		if a, b := k.Stronger(c.weaker, c.stronger), k.Stronger(c.stronger, c.weaker); a != c.stronger || b != c.stronger {
			t.Errorf("BROKEN PROMISE: of %+v, the stronger is %d, and %d in the other order", c, a, b)
		}
	}
}

func TestTheViewShowsTheQuorumThatAPublishWaitsFor(t *testing.T) {
	k := NewAckQuorums(3, "majority")
	for _, c := range []struct {
		declared      string
		policy        amqp.Table
		inForce, note string
	}{
		{"", nil, "majority", ""},
		{"all", nil, "all", ""},
		{"leader", nil, "leader", "through an exchange"},
		{"leader", amqp.Table{"ack-quorum": "all"}, "all", ""},
		{"2", amqp.Table{"ack-quorum": int64(3)}, "3", ""},
		{"all", amqp.Table{"ack-quorum": "leader"}, "leader", "through an exchange"},
		{"", amqp.Table{"ack-quorum": "5"}, "all", "5 is selected"},
		{"leader", amqp.Table{"max-length": int64(1), "overflow": "reject-publish"}, "majority", "leader is selected"},
	} {
		q := &topology.Queue{Group: 1, Name: "q", Type: "classic", AckQuorum: c.declared}
		if c.declared != "" {
			q.Arguments = amqp.Table{AckQuorumKey: c.declared}
		}
		attach, err := topology.Preview([]policies.Policy{{Name: "p", Pattern: "q", ApplyTo: "queues", Definition: c.policy}})
		testsupport.Must(t, err)
		attach(q)
		inForce, note := k.Describe(q)
		if inForce != c.inForce || !strings.Contains(note, c.note) || (note == "") != (c.note == "") || k.OfQueue(q) != k.parse(inForce) {
			t.Errorf("the view says %s (%s), and a publish waits for %d; want %+v", inForce, note, k.OfQueue(q), c)
		}
	}
}

func TestAShortageNamesTheBrokersOnlyIfTheQuorumNeedsThem(t *testing.T) {
	k := NewAckQuorums(5, "")
	for _, c := range []struct {
		quorum       replicate.Quorum
		absent, want string
	}{
		{atAll, "", ""}, {4, "b5", ""}, {atMajority, "b4 b5", ""},
		{atAll, "b5", "the ack quorum all waits for b5, which is down or sick"},
		{4, "b4 b5", "the ack quorum 4 waits for b4 and b5, which are down or sick"},
	} {
		if got := k.Shortage(c.quorum, strings.Fields(c.absent)); got != c.want {
			t.Errorf("got %q, want %+v", got, c)
		}
	}
}
