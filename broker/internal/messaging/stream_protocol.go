package messaging

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// This file has what only the stream protocol needs: super streams, single active consumers, and notices
// of deletion.

// A protocol may not import the packages of these names.
type (
	StreamStart = queueargs.StreamStart
	StreamInfo  = queue.StreamInfo
	KnownTurn   = queue.KnownTurn
)

// The kinds of a StreamStart.
const StartNext, StartLast, StartOffset, StartTime = queueargs.StartNext, queueargs.StartLast, queueargs.StartOffset, queueargs.StartTime

// Queue returns the queue or stream with the given name, or nil. No permission is needed.
func (c *Connection) Queue(name string) (q *topology.Queue) {
	c.service.metadata.View(func(s *topology.State) { q = s.Queue(c.vhost, name) })
	return q
}

// MayConfigureExchange returns nil if the user may declare and delete an exchange.
func (c *Connection) MayConfigureExchange(name string) error {
	return c.firstRefusal(c.may(topology.Configure, topology.ExchangeKind, name))
}

// PartitionOrder is the argument of a binding that gives a stream its place in a super stream.
const PartitionOrder = "x-stream-partition-order"

// Partitions returns an exchange's bindings to streams, by PartitionOrder. No permission is needed.
func (c *Connection) Partitions(exchange string) (all []topology.Binding, exists bool) {
	c.service.metadata.View(func(s *topology.State) {
		if exists = exchange != "" && s.Exchange(c.vhost, exchange) != nil; exists {
			all = slices.DeleteFunc(s.BindingsFrom(c.vhost, exchange), func(b topology.Binding) bool {
				return b.ToExchange || !s.Queue(c.vhost, b.Destination).IsStream()
			})
		}
	})
	place := func(b topology.Binding) int64 {
		if n, is := amqp.Integer(b.Arguments[PartitionOrder]); is {
			return n
		}
		return math.MaxInt64
	}
	base.SortStable(all, func(a, b topology.Binding) int { return cmp.Compare(place(a), place(b)) })
	return all, exists
}

// TakeTurns makes a stream's consumer one of the single active consumers with the given name. partition is
// the stream's index in its super stream, or -1. The callback says alternately that the consumer must start
// and stop. It must neither block nor call this package. After each stop, the reader must call the result.
func (ch *Channel) TakeTurns(tag, name string, partition int, changed func(active bool, epoch uint64)) (stopped func()) {
	c := ch.conn
	c.outbox.mu.Lock()
	s := ch.tags[tag]
	c.outbox.mu.Unlock()
	if s == nil { // The stream is deleted, so the callback never runs.
		return nil
	}
	s.stream.takesTurns.Store(true)
	group := s.channelQueue.buffer.group
	group.TakeTurns(s.id, gateway.Turn{Name: name, Partition: uint64(partition + 1), Joined: uint64(time.Now().UnixNano())}, changed)
	return func() {
		c.flush() // The next consumer asks for the offset that this one has stored.
		group.EndTurn(s.id)
	}
}

// deletionWatches holds the callbacks of AfterDeletion.
type deletionWatches struct {
	sync.Mutex
	byQueue map[entry.QueueID]map[*func()]struct{}
}

// AfterDeletion calls f, at least once, when q has left the topology. f must neither block nor call this
// package.
func (c *Connection) AfterDeletion(q *topology.Queue, f func()) (stop func()) {
	w := &c.service.deletions
	w.Lock()
	if w.byQueue == nil {
		w.byQueue = make(map[entry.QueueID]map[*func()]struct{})
	}
	if w.byQueue[q.ID] == nil {
		w.byQueue[q.ID] = make(map[*func()]struct{})
	}
	w.byQueue[q.ID][&f] = struct{}{}
	w.Unlock()
	if now := c.Queue(q.Name); now == nil || now.ID != q.ID {
		f()
	}
	return func() {
		w.Lock()
		defer w.Unlock()
		delete(w.byQueue[q.ID], &f)
		if len(w.byQueue[q.ID]) == 0 {
			delete(w.byQueue, q.ID)
		}
	}
}

// QueuesDeleted calls the callbacks of AfterDeletion.
func (s *Service) QueuesDeleted(queues []*topology.Queue) {
	s.deletions.Lock()
	defer s.deletions.Unlock()
	for _, q := range queues {
		for f := range s.deletions.byQueue[q.ID] {
			(*f)()
		}
	}
}
