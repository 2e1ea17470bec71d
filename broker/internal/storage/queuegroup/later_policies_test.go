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
	change := func(ops []byte) {
		s := u.broker.topology
		batch := topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, s.Applied()+1, ops)
		testsupport.Must(t, s.Apply(s.Applied()+1, batch, new(topology.Effects)))
		u.Policies.proposeSettings([]*topology.Queue{u.Replica.Record(linkQueue)})
	}
	limit, err := topology.AppendPutPolicy(nil, &policies.Policy{
		Vhost: "/", Name: "short", Pattern: "^q$", ApplyTo: "queues", Definition: amqp.Table{"max-length": int64(10)},
	})
	testsupport.Must(t, err)
	isLimited := func() bool {
		u.run()
		info, _ := u.Replica.State.Queue(linkQueue)
		return info.Settings.LimitsLength
	}
	change(limit)
	change(topology.AppendDeletePolicy(nil, "/", "short", false))
	if isLimited() {
		t.Error("BROKEN PROMISE: the queue keeps the length limit of a deleted policy")
	}
	change(limit)
	if !isLimited() {
		t.Error("the queue lacks the length limit of its policy")
	}
}
