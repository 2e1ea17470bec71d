package registry

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Declarer owns the creation of queues, by a declare or by an import. It creates each queue in its group, and
// then registers it.
type Declarer struct {
	topology   Topology
	gateways   *base.Table[entry.GroupID, *gateway.Client]
	layout     *placement.Layout
	boot       uint64
	assigner   *grouping.Assigner
	policies   *Policies
	defaults   queueargs.Defaults
	mqttLimits mqttstate.Limits
	awaitRoom  func(context.Context, topology.Growth) error
	counters   *counting.Counters
}

// DeclareQueue creates a queue, unless its name is taken. It returns the queue with that name, and whether this
// call has created it.
//
// The queue is created in its group before it is registered; otherwise an early publish would be dropped. A crash
// in between leaves an unregistered queue in the group. Reconcile removes such a queue: at once when a standalone
// broker starts, and otherwise when two of its periodic runs have found it.
//
// A slow broker must not register a queue that Reconcile has removed. So the registration carries a fence: the
// condition that no such repair has begun since the declare did. If the fence fails, the declare begins again.
func (d *Declarer) DeclareQueue(ctx context.Context, wanted topology.Queue) (*topology.Queue, bool, error) {
	return d.DeclareQueueWithin(ctx, d.mqttLimits, wanted)
}

// DeclareQueueWithin is like DeclareQueue, but the caller chooses the limits that apply to queues of MQTT sessions.
func (d *Declarer) DeclareQueueWithin(ctx context.Context, limits mqttstate.Limits, wanted topology.Queue) (*topology.Queue, bool, error) {
	if q := d.topology.Queue(wanted.Vhost, wanted.Name); q != nil {
		return q, false, nil
	}
	// A zero Growth checks only that the topology is within its size limit, and that there is no memory alarm.
	if err := d.awaitRoom(ctx, topology.Growth{}); err != nil {
		return nil, false, err
	}
	if full := d.checkLimit(&wanted).Refusal(wanted.Vhost); full != nil {
		return nil, false, full
	}
	wanted.ID = entry.QueueID(base.RandomID())
	// Attach the matching policies to wanted, because they can affect its group and its settings.
	d.topology.View(func(s *topology.State) { s.WithPolicies(&wanted) })
	group, endAssignment := d.assigner.Assign(&wanted)
	defer endAssignment()
	wanted.Group = group
	// A queue in memory belongs to this process of this broker.
	if wanted.Group >= entry.Volatile {
		wanted.Broker, wanted.Boot = d.layout.Self(), d.boot
	}
	g, fence := d.gateways.Get(wanted.Group), repairFence(d.topology)
	ops := queue.AppendCreate(raftgroup.TakeOps(), wanted.ID, d.defaults.Settings(&wanted))
	if _, err := g.SubmitAndWait(ctx, ops); err != nil {
		return nil, false, err
	}
	result, err := d.register(ctx, &wanted, fence, limits)
	if err != nil {
		return nil, false, err
	}
	if result.Code == topology.OK && result.Queue != nil {
		d.counters.QueuesCreated.Add(1)
		d.policies.WarnOfDrops(result.Queue)
		return result.Queue, true, nil
	}
	// Another client declared the queue first, its vhost is gone, a limit is reached, or the fence has failed.
	// So remove the queue from its group again, empty or not.
	g.Submit(&gateway.Submission{Ops: queue.AppendDelete(raftgroup.TakeOps(), wanted.ID, false)})
	if refusal := result.Refusal(wanted.Vhost); refusal != nil {
		return nil, false, refusal
	}
	if result.Queue == nil { // The name is still free, so begin again.
		return d.DeclareQueueWithin(ctx, limits, wanted)
	}
	return result.Queue, false, nil
}

// register enters a queue into the topology. The result's Queue is the queue that has the name afterwards, or nil.
// A failed fence is reported as Exists, so that the caller either finds another client's queue or tries again.
func (d *Declarer) register(ctx context.Context, wanted *topology.Queue, fence topology.Fence, limits mqttstate.Limits) (topology.OpResult, error) {
	record := *wanted
	if d.topology.FormatLevel() < topology.StoreLevel { // Release 0.7.0 can't read this field.
		record.Mirroring = topology.ByPolicy
	}
	ops, err := topology.AppendDeclareQueue(fencedOps(fence), &record)
	if err != nil {
		return topology.OpResult{}, err
	}
	results, err := d.topology.Change(ctx, topology.AppendMQTTLimits(ops, limits))
	if err != nil {
		return topology.OpResult{}, err
	}
	result := results[0]
	if result.Code == topology.Fenced { // The topology shows whether the name is still free.
		result = topology.OpResult{Code: topology.Exists}
	}
	if result.Queue == nil {
		result.Queue = d.topology.Queue(wanted.Vhost, wanted.Name)
	}
	return result, nil
}

func (d *Declarer) checkLimit(wanted *topology.Queue) (result topology.OpResult) {
	d.topology.View(func(s *topology.State) { result = s.CheckQueueLimit(wanted) })
	return result
}
