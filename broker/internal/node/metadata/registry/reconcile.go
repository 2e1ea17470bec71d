package registry

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Reconciler owns the repairs of the groups that this broker leads. It finishes or undoes the declares, deletions
// and policy updates that a failed broker has left half done.
type Reconciler struct {
	base.Runtime
	topology Topology
	gateways *base.Table[entry.GroupID, *gateway.Client]
	groups   *base.Table[entry.GroupID, *queuegroup.Group]
	defaults queueargs.Defaults
	expiries *Expiries
	layout   *placement.Layout
	remnants *remnants
}

// Reconcile makes a group's queues and the registry agree after a crash. It reads the group's queues, brings the
// registry up to date, and then compares the two:
//
//	in the group   the registry says   likely cause              action
//	yes            this group                                    update outdated settings; see appendUnsealIfReleased
//	yes            comes or leaves     a running relocation      none
//	yes            another group       a relocation's remnant    remove the queue, and lose no message: see remnants.go
//	yes            nothing             an unfinished declare     remove the queue
//	no             this group          an unconfirmed deletion   recreate the queue, empty
//
// A queue that seems left over may belong to a declare or a relocation that is still running. So a removal takes two
// runs. Reconcile removes only the queues in the set "removable". It returns the other leftover queues in the set
// "left", which Sweep passes to its next run as "removable". For example, the first run gets an empty set, finds the
// queues A and B unregistered, and returns both. Then A's declare finishes. The second run removes only B.
//
// A nil set allows all removals at once. A standalone broker passes it at its start. If the registry can't be brought
// up to date, Reconcile returns the given set unchanged.
func (r *Reconciler) Reconcile(ctx context.Context, g *queuegroup.Group, removable map[entry.QueueID]bool) (left map[entry.QueueID]bool, err error) {
	var copies map[entry.QueueID]uint64
	infos, err := raftgroup.AskReadOnly(r.Context, g.Loop(), func() []queue.Info {
		copies = g.State().Copies()
		return g.State().Infos()
	})
	if err != nil {
		return nil, err
	}
	// Catch up first. If the local registry is stale, a queue that is missing from it may in fact be registered.
	brief, cancel := context.WithTimeout(ctx, gateway.CallTimeout)
	defer cancel()
	if err := r.topology.CatchUp(brief); err != nil {
		return removable, fmt.Errorf("the registry is not known to be up to date: %w", err)
	}
	present, missing := r.compare(g.ID(), infos)
	g.Policies.Apply(r.withOutdatedSettings(g.ID(), present))
	ops := r.appendDropCopies(raftgroup.TakeOps(), g.ID(), copies)
	var unregistered []entry.QueueID
	var leftByMoves []*presentQueue
	left = make(map[entry.QueueID]bool)
	for _, q := range present {
		isRemovable := removable == nil || removable[q.info.ID]
		switch {
		case q.belongsTo(g.ID()):
			ops = appendUnsealIfReleased(ops, q.record, q.info)
		case q.comesOrLeaves(g.ID()): // The relocation looks after it.
		case !isRemovable:
			left[q.info.ID] = true
		case q.record != nil:
			leftByMoves = append(leftByMoves, q)
		default:
			unregistered = append(unregistered, q.info.ID)
		}
	}
	if err := r.repair(brief, g.ID(), unregistered, missing); err != nil {
		return left, err
	}
	if len(ops) > 0 {
		_, err = r.gateways.Get(g.ID()).SubmitAndWait(brief, ops)
	}
	for _, q := range leftByMoves {
		if !r.remnants.remove(ctx, g, q) {
			left[q.info.ID] = true
		}
	}
	return left, err
}

// presentQueue is a queue that a group has.
type presentQueue struct {
	info   *queue.Info
	record *topology.Queue // nil if the queue is not registered
}

func (q presentQueue) belongsTo(g entry.GroupID) bool { return q.record != nil && q.record.Group == g }

// comesOrLeaves reports whether the queue is being relocated into or out of a group.
func (q presentQueue) comesOrLeaves(g entry.GroupID) bool {
	return q.record != nil && (q.record.Move.To == g || q.record.Next == g || q.record.Former == g)
}

// compare pairs a group's queues with their records in the registry. It also returns the queues that are registered
// for the group, but are missing from it. Both lists are ordered by id.
func (r *Reconciler) compare(g entry.GroupID, infos []queue.Info) (present []*presentQueue, missing []entry.QueueID) {
	byID := make(map[entry.QueueID]*presentQueue, len(infos))
	for i := range infos {
		byID[infos[i].ID] = &presentQueue{info: &infos[i]}
	}
	r.topology.View(func(s *topology.State) {
		for _, record := range s.Registry().Unsorted() {
			if q := byID[record.ID]; q != nil {
				q.record = record
			} else if record.Group == g {
				missing = append(missing, record.ID)
			}
		}
	})
	for _, q := range base.InKeyOrder(byID) {
		present = append(present, q)
	}
	slices.Sort(missing)
	return present, missing
}

// withOutdatedSettings returns the group's own queues whose settings differ from those that their records give.
func (r *Reconciler) withOutdatedSettings(g entry.GroupID, present []*presentQueue) (outdated []*topology.Queue) {
	for _, q := range present {
		if !q.belongsTo(g) {
			continue
		}
		updated := q.info.Settings.Configured(r.defaults.Settings(q.record))
		if !reflect.DeepEqual(updated, q.info.Settings) {
			outdated = append(outdated, q.record)
		}
	}
	return outdated
}

// appendRecreate appends the op that recreates a registered queue in its group. The new queue must not repeat the
// deleted queue's message ids, because moves and links detect duplicates by those ids. So the op derives the ids from
// the repair epoch, a counter that each repair raises (see fence.go). That counter has nothing to do with q.Epoch,
// which identifies the queue's latest relocation.
func (r *Reconciler) appendRecreate(ops []byte, q *topology.Queue) []byte {
	ops = queue.AppendRecreateIn(ops, q.ID, r.defaults.Settings(q), repairFence(r.topology).Epoch())
	if q.Epoch != 0 {
		ops = queue.AppendUnseal(ops, q.ID, q.Epoch) // This op restores q.Epoch, so late steps of earlier relocations fail.
	}
	return ops
}

// appendDropCopies appends the ops that free the contents which were copied to group g for moves that have ended.
func (r *Reconciler) appendDropCopies(ops []byte, g entry.GroupID, copies map[entry.QueueID]uint64) []byte {
	for id, epoch := range base.InKeyOrder(copies) {
		if q := r.topology.QueueByID(id); q == nil || q.Move.To != g {
			ops = queue.AppendVacate(ops, id, epoch)
		}
	}
	return ops
}

// appendUnsealIfReleased unseals a queue that its group has sealed for a relocation, if the topology knows of no
// such relocation. That happens only if one of the two logs has lost its end, as in a recovery from one broker.
//
// REQUIRES: q was read after the group's state. An older q could predate a relocation that is really running.
func appendUnsealIfReleased(ops []byte, q *topology.Queue, info *queue.Info) []byte {
	if !info.Sealed || !q.Home().IsSettled() {
		return ops
	}
	// A higher epoch makes the group refuse late steps of the forgotten relocation.
	return queue.AppendUnseal(ops, q.ID, info.Epoch+1)
}
