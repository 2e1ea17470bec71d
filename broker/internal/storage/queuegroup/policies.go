package queuegroup

import (
	"reflect"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// This file carries policy changes from the topology's log to a group's log. Before this step,
// metadata/registry/policies.go finds the queues whose policy has changed. After this step, queue/policy.go
// applies the new settings on every replica. docs/contributing/architecture.md lists all steps.

// maxCheckedQueues limits how many queues Apply checks at a time, so that it doesn't stall the group's loop.
const maxCheckedQueues = 1000

// Policies owns the proposals that bring the queues' settings in line with their policies.
type Policies struct {
	replica  *replica.Replica
	metadata Metadata
	// unapplied counts the proposals that are neither applied nor refused yet. Group.MayRefuse reads it, because such a
	// proposal may bring a length limit. The group's loop owns it.
	unapplied int
}

// Apply computes the queues' settings from their arguments and current policies. If this
// broker leads the group, it proposes the settings that have changed. Any goroutine may call it.
func (ps *Policies) Apply(queues []*topology.Queue) {
	if len(queues) == 0 {
		return
	}
	ps.replica.Loop.Call(func() {
		if ps.replica.Loop.Term() == 0 {
			return // Only the leader proposes settings.
		}
		if !ps.replica.MayUseFormats() {
			// Settings from a policy need a format level that this release writes, and a starting broker may not
			// have raised the level yet. Once it has, it applies all policies again.
			return
		}
		n := min(len(queues), maxCheckedQueues)
		ps.proposeSettings(queues[:n])
		if rest := queues[n:]; len(rest) > 0 { // Go on once these ops are applied, so that other work runs in between.
			ps.replica.Loop.After(func() { ps.Apply(rest) })
		}
	})
}

// proposeSettings proposes new settings for each queue whose applied settings differ from the wanted ones. If the
// TTL of deduplication keys gets shorter, a second op applies that TTL to the keys that the queue already has.
func (ps *Policies) proposeSettings(queues []*topology.Queue) {
	ops := raftgroup.TakeOps()
	var proposed []proposedSettings
	for _, q := range queues {
		info, there := ps.replica.State.Queue(q.ID)
		wanted := ps.metadata.Settings(q)
		// Some settings can't change: a queue never becomes a stream, for example. So "next" holds the wanted
		// settings as far as this queue can take them.
		if next := info.Settings.Configured(wanted); there && !reflect.DeepEqual(next, info.Settings) {
			ops = queue.AppendConfigure(ops, q.ID, next)
			ops = queue.AppendShortenKeys(ops, q.ID, info.Settings.Deduplication, next.Deduplication)
			proposed = append(proposed, proposedSettings{q.ID, wanted})
		}
	}
	if len(ops) == 0 {
		raftgroup.GiveOps(ops)
		return
	}
	ps.unapplied++
	applied := func() {
		ps.unapplied--
		ps.applyLaterPolicies(proposed)
	}
	ps.replica.Loop.SubmitInternal(&raftgroup.Submission{Ops: ops, OnApplied: []func(){applied}})
}

// proposedSettings are the settings that the topology wanted for a queue, when the leader proposed them.
type proposedSettings struct {
	queue  entry.QueueID
	wanted queue.Settings
}

// applyLaterPolicies runs when proposed settings are applied. It calls Apply again for each queue whose policy has
// changed since the proposal.
//
// Example: a policy sets a length limit, and is deleted while its op is still pending. For the deletion, Apply
// compares "no limit" with the replicated state, which has no limit yet, and so proposes nothing. Then the pending
// op takes effect. Without this second check, the queue would keep the limit, and drop messages.
func (ps *Policies) applyLaterPolicies(proposed []proposedSettings) {
	var changed []*topology.Queue
	for _, p := range proposed {
		if q := ps.replica.Record(p.queue); q != nil && !reflect.DeepEqual(ps.metadata.Settings(q), p.wanted) {
			changed = append(changed, q)
		}
	}
	ps.Apply(changed)
}
