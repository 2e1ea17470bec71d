package gateway

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

func publishTo(queues ...entry.QueueID) []byte { return queue.AppendEnqueue(nil, queues, 0) }

func numberedTo(queues ...entry.QueueID) []byte {
	return queue.AppendEnqueue(queue.AppendProducerSequence(nil, "/", "", []byte("p"), 7), queues, 0)
}

// submit submits ops at the Client of group A.
func (u *movingBroker) submit(ops ...[]byte) {
	u.a.Submit(&Submission{Ops: slices.Concat(ops...), Done: u.tellOutcome})
}

func (u *movingBroker) tellOutcome(o raftgroup.Outcome) {
	var results []any
	for _, r := range o.Ops {
		results = append(results, r.Op, r.Code)
	}
	u.tell(results, " ", o.Err)
}

func resultOf(op int, code queue.Code) queue.OpResult {
	return queue.OpResult{Op: op, Kind: queue.Enqueue, Code: code}
}

func TestASplitPublishHasOneOutcome(t *testing.T) {
	full, missing := []queue.OpResult{resultOf(0, queue.Full)}, []queue.OpResult{resultOf(0, queue.NoQueue)}
	for _, c := range []struct {
		here, there []queue.OpResult
		want        queue.Code
	}{
		{nil, nil, queue.OK},
		{full, nil, queue.Full},
		{nil, full, queue.Full},
		{missing, full, queue.Full},
		{missing, nil, queue.OK},
		{nil, missing, queue.OK},
		{missing, missing, queue.NoQueue},
	} {
		u := newMovingBroker(t)
		u.hold(u.a)
		u.submit(publishTo(staying, moving))
		u.a.expect("enqueue 2")
		u.a.apply(c.here...)
		u.release(u.a, u.b)
		u.b.expect("enqueue 1")
		u.expectTold()
		u.b.apply(c.there...)
		if c.want == queue.OK {
			u.expectTold("[] <nil>")
		} else {
			u.expectTold("[0 " + c.want.String() + "] <nil>")
		}
	}
}

func TestTheResultsOfPartsKeepTheirOrdinals(t *testing.T) {
	u := newMovingBroker(t)
	u.release(u.a, u.b)
	u.submit(publishTo(moving), publishTo(staying), publishTo(moving), publishTo(staying))
	u.b.apply(resultOf(1, queue.Full))
	u.a.apply(resultOf(0, queue.Full))
	u.expectTold("[1 full 2 full] <nil>")
}

// A barrier of the caller reaches only group A, so it could not prove that the part is stored.
func TestAPartInAnotherGroupHasNoWeakQuorum(t *testing.T) {
	u := newMovingBroker(t)
	u.release(u.a, u.b)
	u.a.Submit(&Submission{Ops: publishTo(moving), Quorum: replicate.QuorumLeader, Early: true})
	if part := u.b.mu.submissions.get(1); part.Quorum != replicate.QuorumMajority || part.Early || !part.NoTimeout {
		t.Errorf("the part is %+v, want a majority, an fsync and no timeout", part)
	}
}

func TestADependentAckIsSkippedOnceItsQueueHasMoved(t *testing.T) {
	u := newConsumingBroker(t)
	u.release(u.a, u.b)
	u.b.expect("attach[{1 2}]")
	u.a.Submit(&Submission{
		Ops: queue.AppendSettleIfStored(publishTo(staying), moving, only(1)), Done: u.tellOutcome,
		Settlements: []groupmsg.Settlement{{Channel: 1, Queue: moving, Ranges: only(1), Dependent: true}},
	})
	u.a.expect("enqueue 2")
	u.b.expect()
	u.a.apply()
	u.expectTold("[1 skipped] <nil>")
	if !u.b.Unacked(1, moving).Has(1) {
		t.Error("the channel has lost the message, want it unacked")
	}
}

func TestASubmissionForItsOwnGroupIsNotHeld(t *testing.T) {
	u := newMovingBroker(t)
	u.hold(u.a)
	u.a.Submit(&Submission{Ops: publishTo(staying, moving), Here: true})
	u.a.expect("enqueue 2 1")
}

// Regression: the group remembered the number for the queue that stays, and dropped the other part as a duplicate.
func TestANumberedPublishIsNotDivided(t *testing.T) {
	u := newMovingBroker(t)
	u.hold(u.a)
	u.submit(numberedTo(staying, moving))
	u.a.expect()
	u.release(u.a, u.a)
	u.a.expect("enqueue 2 1")
	u.a.apply()
	u.expectTold("[] <nil>")

	u.hold(u.a)
	u.submit(publishTo(staying), numberedTo(staying, moving))
	u.release(u.a, u.b)
	u.a.expect("enqueue 2")
	u.b.expect()
	u.a.apply()
	u.expectTold("[1 relocating] <nil>")
}

// The topology has ops of its own. Their bytes may happen to read as an op for a queue that has moved.
func TestTheTopologysOpsFollowNoQueue(t *testing.T) {
	u := newMovingBroker(t)
	topology := u.newGroup(entry.Topology)
	u.release(u.a, u.b)
	topology.Submit(&Submission{Ops: publishTo(staying, moving)})
	topology.expect("enqueue 2 1")
	u.b.expect()
}
