package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Regression: the deletion looked like no change, because the policy's settings were not applied yet.
func TestAPolicyThatIsDeletedBeforeItsCommitEnds(t *testing.T) {
	u, _, _ := newAutoDeleteTest(t)
	limit, err := topology.AppendPutPolicy(nil, &policies.Policy{
		Vhost: "/", Name: "short", Pattern: "^q$", ApplyTo: "queues", Definition: amqp.Table{"max-length": int64(10)},
	})
	testsupport.Must(t, err)
	isLimited := func() bool {
		u.run()
		info, _ := u.Replica.State.Queue(linkQueue)
		return info.Settings.LimitsLength
	}
	u.changePolicies(t, limit)
	u.changePolicies(t, topology.AppendDeletePolicy(nil, "/", "short", false))
	if isLimited() {
		t.Error("BROKEN PROMISE: the queue keeps the length limit of a deleted policy")
	}
	u.changePolicies(t, limit)
	if !isLimited() {
		t.Error("the queue lacks the length limit of its policy")
	}
}

// changePolicies changes the topology, and lets the leader propose the queue's new settings.
func (u *leaderUnderTest) changePolicies(t *testing.T, ops []byte) {
	s := u.broker.topology
	batch := topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, s.Applied()+1, ops)
	testsupport.Must(t, s.Apply(s.Applied()+1, batch, new(topology.Effects)))
	u.Policies.proposeSettings([]*topology.Queue{u.Replica.Record(linkQueue)})
}

// A gateway whose topology is older or newer than the group's settings asks for a confirm before the commit.
func TestAPublishMayBeRefusedFromTheProposalOfALimitUntilItsEndIsApplied(t *testing.T) {
	u, _, _ := newAutoDeleteTest(t)
	expect := func(when string, want bool) {
		t.Helper()
		if got := u.MayRefuse(publishOps()); got != want {
			t.Errorf("BROKEN PROMISE: %s, MayRefuse is %t, want %t", when, got, want)
		}
	}
	limit, err := topology.AppendPutPolicy(nil, &policies.Policy{
		Vhost: "/", Name: "short", Pattern: "^q$", ApplyTo: "queues",
		Definition: amqp.Table{"max-length": int64(0), "overflow": "reject-publish"},
	})
	testsupport.Must(t, err)
	expect("without a policy", false)
	u.changePolicies(t, limit)
	expect("while the limit is proposed", true)
	u.run()
	expect("with the limit", true)
	u.changePolicies(t, topology.AppendDeletePolicy(nil, "/", "short", false))
	expect("while its end is proposed", true)
	u.run()
	expect("after its end", false)
}
