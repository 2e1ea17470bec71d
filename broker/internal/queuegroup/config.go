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

// Config is what a group consists of, and what it needs of its broker.
type Config struct {
	ID entry.GroupID
	// Loop is the goroutine of the group, and Server serves the gateways of all brokers on it.
	// New makes the group the state machine of the one and the handler of the other.
	Loop   *raftgroup.Loop
	Server *gateway.Server
	State  *queue.Machine
	Bodies Bodies
	// Node is the group's raft member, and Checkpoints writes its checkpoints. Both are nil
	// for the group in memory.
	Node        *replicate.Node
	Checkpoints *raftgroup.Checkpointer
	// CheckpointArriving reports whether the leader is sending a checkpoint; nil if none can
	// come.
	CheckpointArriving func() bool

	// HasCopy reports whether a broker has a copy of the group; nil if all have.
	HasCopy func(broker string) bool
	// HasRoom reports whether the link to a broker takes so many bytes more; nil if always.
	HasRoom func(broker string, size int) bool

	// View runs f with the topology.
	View        func(f func(*topology.State))
	DeadLetters DeadLetterWorker
	// TopologyReady reports whether View shows all that was in the topology when this broker
	// started; nil if it always does.
	TopologyReady func() bool
	// Clock is the wall clock, by which messages have aged while no broker ran; the loop's by
	// default.
	Clock func() time.Time
	// LeaderLast returns the index of the last entry that the leader is known to have, 0 if it
	// is not known; nil if there are no mirrors.
	LeaderLast func() uint64
	Counters   *Counters

	// OnLead, if set, is called when this broker begins to lead the group, before it serves
	// gateways. AnnounceLead then tells this broker's gateway.
	OnLead       func(*Group)
	AnnounceLead func(term uint64)
	// OnOrphaned is told of a queue that has lost its last consumer. It calls then: once the
	// queue is deleted if it is an auto-delete queue, else at once.
	OnOrphaned func(q entry.QueueID, then func())
	// OnExpired is told of a queue that the group has deleted because nobody used it.
	OnExpired func(q entry.QueueID)
	// OnDeleted is told of one that it has deleted for a client.
	OnDeleted func(q entry.QueueID)
}

// DeadLetterWorker is deadletter.Worker.
type DeadLetterWorker interface {
	// Take must not block.
	Take(*deadletter.Job)
}
