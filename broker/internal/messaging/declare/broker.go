package declare

import (
	"context"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Metadata reads and changes the topology and the queues. All methods are safe from any goroutine. Methods that take a
// context may wait for other brokers.
type Metadata interface {
	// View runs f with the topology under a read lock. The function f must not block. It must not keep
	// anything that it reads, except *topology.Queue and *topology.Exchange records, which are
	// immutable.
	View(f func(*topology.State))
	// Change proposes ops that were built with the topology.Append… functions. It returns their results
	// once this broker has applied the ops.
	Change(ctx context.Context, ops []byte) ([]topology.OpResult, error)
	// Add is like Change, for ops that create an object. It returns an *amqp.Error with code 406 if
	// there is no room for the object.
	Add(ctx context.Context, ops []byte) ([]topology.OpResult, error)
	// ConfirmBinding reports whether a binding exists after all committed changes. If so, it returns once all brokers
	// route by that binding. It writes nothing.
	ConfirmBinding(context.Context, *topology.Binding) (exists bool, err error)
	// DeclareQueue creates the queue in a group and registers it. It fills in the fields ID, Group, Broker and Boot
	// (the id of the broker's process). If a queue of that name exists, DeclareQueue returns that queue and false.
	// The caller then compares the existing queue with the requested one.
	DeclareQueue(ctx context.Context, wanted topology.Queue) (q *topology.Queue, created bool, err error)
	// DeleteQueue deletes q and returns how many messages it held. It returns an *amqp.Error with code
	// 406 if ifUnused or ifEmpty forbids the deletion.
	DeleteQueue(ctx context.Context, q *topology.Queue, ifUnused, ifEmpty bool) (uint64, error)
	// PurgeQueue deletes the ready messages of q and returns their number.
	PurgeQueue(ctx context.Context, q *topology.Queue) (uint64, error)
	// AskCounts asks for the counts of q, and doesn't block. The argument r says how exact they must be. The caller must
	// call the result. Its error is queue.ErrNoQueue when q is registered but its group does not have it.
	AskCounts(q *topology.Queue, r groupmsg.Reading) AwaitCounts
	// MessageCount returns the number of q's ready, unacked and delayed messages.
	MessageCount(ctx context.Context, q *topology.Queue) (uint64, error)
	// UnregisterMissing removes q from the registry if q does not exist in its group.
	UnregisterMissing(ctx context.Context, q *topology.Queue) error
	// MemoryGroup returns this broker's group of in-memory queues.
	MemoryGroup() entry.GroupID
}

// AwaitCounts waits for the answer to Metadata.AskCounts.
type AwaitCounts = func(context.Context) (groupmsg.QueueCounts, error)

// Broker holds the settings and the counters that all Declarers of a broker share. Safe from any goroutine.
type Broker struct {
	Metadata         Metadata
	Quorums          *atomic.Pointer[queueargs.AckQuorums]
	DefaultQueueType string // for vhosts that set none; "" for classic
	EventVhost       string // in which users need no tag to bind to the event exchange; "" for none

	// IsConnected reports whether the connection with this id is at this broker, and still owns its exclusive queues.
	IsConnected func(id string) bool
	// Replay copies the history of a new binding's source to its destination, and returns the number of copied messages.
	Replay func(context.Context, *topology.Binding) (uint64, error)
	// AwaitAlarm waits briefly for an alarm to end. It describes the alarm that remains, or returns "".
	AwaitAlarm func(context.Context) string

	QueuesDeclared atomic.Uint64
	Replayed       atomic.Uint64 // the messages that Replay has copied

	ignored ignoredArguments
}

// IsElsewhere reports whether a queue is in another broker's memory.
func (b *Broker) IsElsewhere(q *topology.Queue) bool {
	return q.Group >= entry.Volatile && q.Group != b.Metadata.MemoryGroup()
}
