package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/deaths"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/broker/internal/storage/thinning"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// Config holds a group's storage and its dependencies on the broker.
type Config struct {
	ID entry.GroupID
	// Loop is the group's goroutine. Server runs on that goroutine and serves the gateways of all
	// brokers. New registers the group as Loop's state machine and as Server's handler.
	Loop   *raftgroup.Loop
	Server *gateway.Server
	State  *queue.Machine
	Bodies replica.Bodies
	// OnFreed gets an estimate of the memory that the group has just stopped using. It may be nil.
	OnFreed func(bytes uint64)
	// Thinner frees the bodies of consumed messages that share an entry with waiting messages. If it is nil, entries
	// stay whole.
	Thinner *thinning.Thinner
	// Node is the group's raft member, and Checkpoints writes its checkpoints. Both are nil
	// for an in-memory group.
	Node        *replicate.Node
	Checkpoints *raftgroup.Checkpointer
	// Streams holds the files of the streams in State. The group closes it. It is nil for an in-memory group.
	Streams *streamfiles.Copy
	// Cluster is nil for an in-memory group, which has no mirrors.
	Cluster     Cluster
	Metadata    Metadata
	DeadLetters deaths.Worker
	Room        *room.Gate // tells whether dead letters wait for memory or disk space; may be nil
	Counters    *counting.Counters
	// MayHaveClients returns the brokers that may have clients, whether they are reachable or not.
	MayHaveClients func() []string
	// Clock gives the group its time after a start, and dates the chunks of streams. Default: the loop's clock.
	Clock *clustertime.Clock
	// MaxPending returns how many bytes the group may use for messages that wait for a retry, and for the keys of
	// queues that are ordered by key. If it is nil, there is no limit.
	MaxPending func() int64
	// IsEnding reports whether the broker has failed, or has ended its work. The loop may run a little longer. It may be nil.
	IsEnding func() bool
	// Tap holds the broker's active message traces, and may be nil. If it is set, IsEnding and Spawn must be set
	// too. Spawn starts a goroutine, or returns false if the broker starts no more.
	Tap   *traces.Tap
	Spawn func(func()) bool
	// Gateway is this broker's gateway to the group. A mirror tells it of applied submissions, so that it can confirm
	// publishes without waiting for the leader's result. It is nil for an in-memory group.
	Gateway *gateway.Client
	// AnnounceLead tells this broker's gateway that this broker now leads the group.
	AnnounceLead func(term uint64)
	// OnLost gets the in-memory queues that the topology has dropped while a client still uses them. It runs on the
	// loop, and must not block. It may be nil.
	OnLost func([]*topology.Queue)
	// Inherited is 0 unless this site has taken over from a lost one. It is then the last index that the lost site
	// wrote. The messages up to that index are marked as redelivered, because the lost site may have delivered them.
	Inherited uint64
	// KeepsFormerState reports whether this broker, as a standby, has saved the group's state at its cut in a file. The
	// group must then keep the message bodies of that earlier state. It may be nil.
	KeepsFormerState func() bool
}

// Cluster knows a group's other replicas.
type Cluster interface {
	// Alone reports whether this broker is standalone, so that no other broker can reach it.
	Alone() bool
	// Votes reports whether a broker is a voter of the group, and so has a complete replica.
	Votes(g entry.GroupID, broker string) bool
	// HasRoom reports whether the lane to a broker has room for the given number of additional bytes.
	HasRoom(broker string, size int) bool
	// LeaderPosition returns the last entry that the leader is known to have, or zero.
	LeaderPosition(entry.GroupID) entry.Position
	// ReceivesCheckpoint reports whether the leader is sending a checkpoint. Safe from any goroutine.
	ReceivesCheckpoint(entry.GroupID) bool
}

// Metadata keeps the topology consistent with the group's queues. metadata.Store.ForGroups returns it.
type Metadata interface {
	replica.Topology
	// Settings returns the settings that a queue should have.
	Settings(*topology.Queue) queue.Settings
	// TakeLead is called when this broker begins to lead the group, before the group serves gateways.
	TakeLead(*Group)
	// LastConsumerGone is called when a queue has lost its last consumer. It deletes an auto-delete queue in memory,
	// and then calls the callback. For any other queue, it calls the callback at once.
	LastConsumerGone(q entry.QueueID, then func())
	// AutoDeleted is called after the group has deleted a stored auto-delete queue. It unregisters the queue, and then
	// calls the callback. The fence is the topology's repair fence from before the deletion.
	AutoDeleted(q entry.QueueID, fence topology.Fence, then func())
	// Expired is called after the group has deleted an unused queue.
	Expired(entry.QueueID)
	// Deleted is called after the group has deleted a queue for a client.
	Deleted(entry.QueueID)
}
