package queuegroup

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/deaths"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Counts owns the figures that a group shows about its queues. It collects them from the state and from the other parts.
type Counts struct {
	replica  *replica.Replica
	recorder *counting.Recorder
	deaths   *deaths.Tracker
}

// Count returns the counts of a queue. A mirror doesn't know which messages are unacked, so it
// counts all as ready. Call it on the loop's goroutine.
func (cs *Counts) Count(q entry.QueueID) groupmsg.QueueCounts {
	info, _ := cs.replica.State.Queue(q)
	c := groupmsg.QueueCounts{Ready: info.Messages, Bytes: info.Bytes, Published: info.Published(), Number: info.Number, Oldest: cs.replica.State.Oldest(q)}
	c.Delayed, c.GetsDeadLetters = info.Delayed, info.GetsDeadLetters
	c.Bytes += info.DelayedBytes
	use := cs.replica.State.MemoryUse(cs.replica.Dispatcher, q)
	// This is the memory for deduplication (Keys), for delayed retry (Pauses) and for order by key (Lines).
	c.ExtraMemory = uint64(use.Keys + use.Pauses + use.Lines)
	c.DeduplicationKeys = cs.replica.State.KnownKeys(q)
	// A stream's retained messages count as ready. For any other queue, these figures are 0.
	stream, _ := cs.replica.State.Streams().Info(q, "")
	c.Ready += stream.Messages()
	c.Bytes += stream.Bytes
	c.FirstOffset, c.Segments = stream.First, stream.Segments
	c.SkippedOffsets = stream.Next - stream.First - stream.Messages()
	if c.Delayed > 0 {
		c.DueIn = time.Duration(max(info.NextDue-cs.replica.Time(), 0))
	}
	c.Oldest = dateOf(c.Oldest, cs.replica.Clock.Lag())
	// A mirror has no dispatcher, so it knows none of the following figures.
	if cs.replica.Dispatcher == nil {
		return c
	}
	c.Ready = cs.replica.Dispatcher.Ready(q) + stream.Messages()
	c.Unacked = cs.replica.Dispatcher.Unacked(q)
	c.Consumers = cs.replica.Dispatcher.Consumers(q)
	// HeldKeys counts the keys that consumers hold in a queue that is ordered by key. WaitsFor names the resource,
	// such as memory, that the queue's dead letters wait for.
	c.HeldKeys, c.WaitsFor = cs.replica.Dispatcher.HeldKeys(q), cs.deaths.Lacks(q)
	c.QueueTraffic = cs.recorder.Traffic(q)
	return c
}

// CountSinceLead is like Count, but its totals, such as publishes and deliveries, cover only the time since this broker
// began to lead the queue. Count's totals include those of former leaders.
func (cs *Counts) CountSinceLead(q entry.QueueID) groupmsg.QueueCounts {
	c := cs.Count(q)
	cs.recorder.SubtractInherited(q, &c)
	return c
}

// ReadyByPriority returns the number of ready messages for each priority. It returns nil on a mirror, and for a
// queue with only one priority. Call it on the loop's goroutine.
func (cs *Counts) ReadyByPriority(q entry.QueueID) map[uint8]uint64 {
	if cs.replica.Dispatcher == nil {
		return nil
	}
	return cs.replica.Dispatcher.ReadyByPriority(q)
}

// MemoryUses estimates the memory of each queue on this broker. Safe from any goroutine. O(queues).
func (cs *Counts) MemoryUses(ctx context.Context) ([]queue.MemoryUse, error) {
	return raftgroup.AskReadOnly(ctx, cs.replica.Loop, func() (uses []queue.MemoryUse) {
		cs.replica.State.MemoryUses(cs.replica.Dispatcher, func(use queue.MemoryUse) {
			if !cs.replica.InMemory {
				use.Contents = 0 // The contents are on disk.
			}
			uses = append(uses, use)
		})
		return uses
	})
}
