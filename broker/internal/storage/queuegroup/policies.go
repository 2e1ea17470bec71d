package queuegroup

import (
	"reflect"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// This file carries policy changes from the topology's log to a group's log. Before this step,
// metadata/policies.go finds the queues whose policy has changed. After this step, queue/policy.go
// applies the new settings on every replica. docs/contributing/architecture.md lists all steps.

// maxConfigured limits how many queues are checked in each function that the group's loop runs for
// ApplyPolicies.
const maxConfigured = 1000

// ApplyPolicies computes the queues' settings from their arguments and current policies. If this
// broker leads the group, it proposes the settings that have changed. Any goroutine may call it.
func (g *Group) ApplyPolicies(queues []*topology.Queue) {
	if len(queues) == 0 {
		return
	}
	g.loop.Call(func() {
		if g.loop.Term() == 0 {
			return // Only the leader proposes settings.
		}
		if !g.MayUseFormats() {
			return // The rise of the level applies all policies.
		}
		n := min(len(queues), maxConfigured)
		g.proposeSettings(queues[:n])
		if rest := queues[n:]; len(rest) > 0 { // Other work comes in between, at the mirrors too.
			g.loop.After(func() { g.ApplyPolicies(rest) })
		}
	})
}

func (g *Group) proposeSettings(queues []*topology.Queue) {
	ops := raftgroup.TakeOps()
	for _, q := range queues {
		info, there := g.state.Queue(q.ID)
		if next := info.Settings.Configured(g.config.Metadata.Settings(q)); there && !reflect.DeepEqual(next, info.Settings) {
			ops = queue.AppendConfigure(ops, q.ID, next)
			ops = queue.AppendShortenKeys(ops, q.ID, info.Settings.Deduplication, next.Deduplication)
		}
	}
	if len(ops) == 0 {
		raftgroup.GiveOps(ops)
		return
	}
	g.loop.SubmitInternal(&raftgroup.Submission{Ops: ops})
}
