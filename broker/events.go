package broker

import (
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/log"
)

// events routes callbacks from lower parts of the broker to higher parts. It implements
// cluster.Broker and metadata.Observer, which document the methods. A separate type keeps these
// methods out of Broker's public API.
//
// The messaging service receives events only while the broker is ready.
type events struct{ *Broker }

// catchUp handles the events that were dropped before the broker became ready.
func (b events) catchUp() {
	b.cluster.Statuses.ApplyAlarms()
	for _, p := range b.cluster.Overview.Peers() {
		if !p.Up { // The cluster sends no OnPeerDown for a peer that never connected.
			b.OnPeerDown(p.Name)
		}
	}
	for _, m := range b.layout.Members().Brokers {
		if !m.Serves() { // The cluster may have stopped before it had deleted that broker's queues.
			b.life.Spawn(func() { b.member.DeleteMemoryQueues(m.Name, placement.VolatileGroup(m.Number)) })
		}
	}
	b.messaging.CloseOrphans(nil, nil)
	b.messaging.RightsChanged(nil)
}

func (b events) Ready() bool                                { return b.life.Ready() }
func (b events) FormatLevel() uint64                        { return b.metadata.FormatLevel() }
func (b events) Fail(err error)                             { b.life.Fail(err) }
func (b events) Answer(question []byte) []byte              { return b.http.Answer(b.life.Context(), question) }
func (b events) SmallestQuorum(g entry.GroupID) (int, bool) { return b.metadata.SmallestQuorum(g) }
func (b events) OnRebalanced(g entry.GroupID, at []uint64)  { b.metadata.Rebalanced(g, at) }
func (b events) OnPeerUp()                                  { b.metadata.Announce() }

func (b events) OnPeerDown(name string) {
	if b.layout.StandsBy() {
		return
	}
	group := b.layout.VolatileGroup(name)
	b.life.Spawn(func() { b.member.DeleteMemoryQueues(name, group) })
	if b.life.Ready() {
		b.messaging.BrokerLost()
		b.majorityInDoubt.signal()
	}
}

func (b events) OnRevived(name string, group entry.GroupID) {
	b.life.Spawn(func() { b.member.WatchReturned(name, group) })
}

// OnAlarm blocks or unblocks publishers. A memory alarm also delays new declarations.
func (b events) OnAlarm(alarm apitypes.Alarm) {
	memory := alarm.Has(apitypes.MemoryAlarm)
	b.metadata.Limits.SetMemoryAlarm(memory)
	b.messaging.SetMemoryAlarm(memory)
	b.messaging.Block(string(alarm))
}

func (b events) HasFullMemoryQueues() bool {
	r := b.alarms.Resources()
	return r.MemoryAlarm && b.memoryLog.Bytes() > r.MemoryLimit/memoryQueuesShare
}

func (b events) OnHealth() {
	if b.life.Stalled() != nil {
		b.majorityInDoubt.signal()
	}
}

// Use returns this broker's usage counts for each vhost and user that has limits.
func (b events) Use() map[topology.LimitOf]topology.Use {
	if !b.life.Ready() {
		return nil
	}
	return b.messaging.LimitedUses()
}

// OnRelocated is called when a queue is held. It returns when this broker has submitted the publishes and the dead
// letters that it has routed.
func (b events) OnRelocated(ctx context.Context, relocations uint64) {
	if b.life.Ready() {
		b.messaging.AwaitFlushed(ctx, relocations)
	}
	b.deadLetters.AwaitRouted()
}

// OnDeleted closes the connections of deleted users and vhosts.
func (b events) OnDeleted(users, vhosts []string) {
	if b.life.Ready() {
		b.messaging.CloseOrphans(users, vhosts)
	}
}

// OnRights ends the consumers that have lost their right to read.
func (b events) OnRights(users []string) {
	if b.life.Ready() {
		b.messaging.RightsChanged(users)
	}
}

// OnQueuesDeleted tells the clients of the stream protocol.
func (b events) OnQueuesDeleted(queues []*topology.Queue) {
	if b.life.Ready() {
		b.messaging.QueuesDeleted(queues)
	}
}

// OnPolicies lets the clients' connections apply new consumer timeouts.
func (b events) OnPolicies(queues []*topology.Queue) {
	if b.life.Ready() {
		b.messaging.PoliciesChanged(queues)
	}
}

// OnTracing turns the firehoses on and off.
func (b events) OnTracing(vhosts []string) { b.tap.SetFirehoses(vhosts) }

// OnMembers applies a change of the cluster's members, which may add queue groups.
func (b events) OnMembers(m *memberlist.Members) {
	b.openGateways(m) // The gateways must exist before the layout shows the new groups.
	b.member.SetMembers(m)
	b.majorityInDoubt.signal() // A new member may be unreachable from the beginning.
	if b.messaging != nil {    // The topology's lock guards the field: see serve.
		b.messaging.SetReplicas(b.layout.PresentReplicas(), b.layout.HighestQuorum())
	}
}

// recheckStale asks the connections to recheck their held-back deliveries. A connection holds back a
// delivery if its channel may no longer own the message.
func (b *Broker) recheckStale() {
	b.cluster.NoteSession()
	if b.life.Ready() {
		b.messaging.RecheckStale()
	}
}

// queuesLost closes the connections whose in-memory queues the cluster has deleted.
func (b *Broker) queuesLost(queues []*topology.Queue) {
	if b.life.Ready() {
		b.messaging.QueuesLost(queues)
	}
}

// watchLog fails the broker when its log fails, because the disk may no longer hold the confirmed
// data.
func (b *Broker) watchLog() {
	select {
	case <-b.log.Failed():
		b.life.Fail(b.log.Err())
	case <-b.life.Context().Done():
	}
}

// readFailed handles damage to the log in a cluster whose format level doesn't let brokers mend it. That
// is fatal: other brokers have the missing data, and this broker must neither serve nor lead without it.
// The exception is a broker that has the only replica of a group, because the broker is standalone or
// the other brokers are still joining. Such a broker keeps running and serves the messages that it
// can read.
func (b *Broker) readFailed(err error) {
	if b.cluster.Elections.Mirrored() && errors.Is(err, log.ErrDamaged) {
		b.life.Fail(err)
	}
}

// checkpointNow requests a checkpoint from every group. The log can drop consumed messages only
// after a checkpoint.
func (b *Broker) checkpointNow() {
	for l, checkpoints := range b.loops {
		if checkpoints != nil {
			l.Call(func() { checkpoints.Request() })
		}
	}
}

func (e events) OnVouched(answer peermsg.Vouch) { e.metadata.Vouched(answer) }
