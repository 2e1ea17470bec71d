package queuegroup

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// Config holds a group's parts and its dependencies on the broker.
type Config struct {
	ID entry.GroupID
	// Loop is the group's goroutine, on which Server serves the gateways of all brokers. New
	// registers the group as Loop's state machine and as Server's handler.
	Loop   *raftgroup.Loop
	Server *gateway.Server
	State  *queue.Machine
	Bodies Bodies
	// Node is the group's raft member, and Checkpoints writes its checkpoints. Both are nil
	// for an in-memory group.
	Node        *replicate.Node
	Checkpoints *raftgroup.Checkpointer
	// CheckpointArriving reports whether the leader is sending a checkpoint; nil if none can
	// come.
	CheckpointArriving func() bool

	// HasCopy reports whether a broker has a copy of the group. nil means that all brokers do.
	HasCopy func(broker string) bool
	// HasRoom reports whether the link to a broker has room for size more bytes. nil means always.
	HasRoom func(broker string, size int) bool

	// View runs f with the topology.
	View        func(f func(*topology.State))
	DeadLetters DeadLetterWorker
	// TopologyReady reports whether the local topology has caught up since this broker started. nil
	// means always.
	TopologyReady func() bool
	// Clock is the wall clock. It measures how much messages aged while no broker ran. Default: the
	// loop's clock.
	Clock func() time.Time
	// LeaderLast returns the index of the last entry that the leader is known to have, 0 if it
	// is not known; nil if there are no mirrors.
	LeaderLast func() uint64
	Counters   *Counters

	// OnLead, if set, is called when this broker begins to lead the group, before it serves
	// gateways. AnnounceLead then notifies this broker's gateway.
	OnLead       func(*Group)
	AnnounceLead func(term uint64)
	// OnOrphaned is called when a queue loses its last consumer. It must call the callback: after the
	// deletion for an auto-delete queue, otherwise at once.
	OnOrphaned func(q entry.QueueID, then func())
	// OnExpired is called after the group has deleted an unused queue.
	OnExpired func(q entry.QueueID)
	// OnDeleted is called after the group has deleted a queue for a client.
	OnDeleted func(q entry.QueueID)
}

// DeadLetterWorker is deadletter.Worker.
type DeadLetterWorker interface {
	// Take must not block.
	Take(*deadletter.Job)
}
