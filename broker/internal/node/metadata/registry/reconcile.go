package registry

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"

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
}

// Reconcile makes a group's queues and the registry agree after a crash. It reads the group's queues, brings the
// registry up to date, and then compares the two:
//
//	in the group   the registry says   likely cause              action
//	yes            this group                                    update outdated settings; see appendUnsealIfReleased
//	yes            comes or leaves     a running relocation      none
//	yes            another group       a relocation's remnant    remove the queue, if it is empty
//	yes            nothing             an unfinished declare     remove the queue
//	no             this group          an unconfirmed deletion   recreate the queue, empty
//
// "Comes or leaves" means that this group is the queue's Next or Former.
//
// A queue that seems left over may belong to a declare or a relocation that is still running. So a removal takes two
// runs. Reconcile removes only the queues in the set "removable". It returns the other leftover queues in the set
// "left", which Sweep passes to its next run as "removable". For example, the first run gets an empty set, finds the
// queues A and B unregistered, and returns both. Then A's declare finishes. The second run removes only B.
//
// A nil set allows all removals at once. A standalone broker passes it at its start. If the registry can't be brought
// up to date, Reconcile returns the given set unchanged.
func (r *Reconciler) Reconcile(ctx context.Context, g *queuegroup.Group, removable map[entry.QueueID]bool) (left map[entry.QueueID]bool, err error) {
	list, err := raftgroup.AskReadOnly(r.Context, g.Loop(), func() []queue.Info { return g.State().Infos() })
	if err != nil {
		return nil, err
	}
	infos := make(map[entry.QueueID]*queue.Info, len(list))
	for i := range list {
		infos[list[i].ID] = &list[i]
	}
	inGroup := slices.Sorted(maps.Keys(infos))
	// Catch up first. If the local registry is stale, a queue that is missing from it may in fact be registered.
	ctx, cancel := context.WithTimeout(ctx, gateway.CallTimeout)
	defer cancel()
	if err := r.topology.CatchUp(ctx); err != nil {
		return removable, fmt.Errorf("the registry is not known to be up to date: %w", err)
	}
	// "registered" gets this group's queues, and "elsewhere" the other groups' queues with a remnant here.
	registered, elsewhere := make(map[entry.QueueID]*topology.Queue), make(map[entry.QueueID]*topology.Queue)
	r.topology.View(func(s *topology.State) {
		for _, q := range s.Registry().Unsorted() {
			switch g.ID() {
			case q.Group:
				registered[q.ID] = q
			case q.Next, q.Former:
				delete(infos, q.ID) // The queue is being relocated into or out of this group, so leave it alone.
			default:
				if infos[q.ID] != nil {
					elsewhere[q.ID] = q
				}
			}
		}
	})
	var outdated []*topology.Queue // the queues whose settings in the group differ from those that their records give
	for _, id := range inGroup {
		if q, info := registered[id], infos[id]; q != nil {
			updated := info.Settings.Configured(r.defaults.Settings(q))
			if !reflect.DeepEqual(updated, info.Settings) {
				outdated = append(outdated, q)
			}
		}
	}
	g.Policies.Apply(outdated)
	ops := raftgroup.TakeOps()
	var unregistered []entry.QueueID
	left = make(map[entry.QueueID]bool)
	for _, id := range inGroup {
		switch info := infos[id]; {
		case registered[id] != nil:
			ops = appendUnsealIfReleased(ops, registered[id], info)
			delete(registered, id)
		case info == nil: // The queue is being relocated, so its info was deleted above.
		case elsewhere[id] != nil && (removable == nil || removable[id]):
			ops = r.appendRemoveRemnant(ops, elsewhere[id], info, g.ID())
		case removable == nil || removable[id]:
			unregistered = append(unregistered, id)
		default: // The queue is left over, but is not removable yet.
			left[id] = true
		}
	}
	// The map "registered" now holds only the queues that the group lacks.
	if err := r.repair(ctx, g.ID(), unregistered, slices.Sorted(maps.Keys(registered))); err != nil {
		return left, err
	}
	if len(ops) == 0 {
		return left, nil
	}
	_, err = r.gateways.Get(g.ID()).SubmitAndWait(ctx, ops)
	return left, err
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

// appendRemoveRemnant appends the op that removes a remnant: the part of a queue that a relocation has left in
// group g, although the queue lives in another group. If that remnant still has messages, it only logs a warning.
func (r *Reconciler) appendRemoveRemnant(ops []byte, q *topology.Queue, remnant *queue.Info, g entry.GroupID) []byte {
	if n := remnant.Messages + remnant.Delayed; n > 0 {
		r.Logger.Warn("a group keeps messages of a queue that another group has", "queue", q.Name, "vhost", q.Vhost, "group", g, "messages", n)
		return ops
	}
	r.Logger.Info("removing what is left of a queue that another group has", "id", q.ID, "group", g)
	// The group ignores the op if the remnant has got a message or a higher epoch meanwhile.
	return queue.AppendVacate(ops, q.ID, max(q.Epoch, remnant.Epoch))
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
