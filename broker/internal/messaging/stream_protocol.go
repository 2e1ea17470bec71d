package messaging

import (
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// This file has what only the stream protocol needs: single active consumers, and notices of deletion.

// These aliases let the stream protocol use types from packages that it may not import.
type (
	StreamStart = queueargs.StreamStart
	StreamInfo  = queue.StreamInfo
	KnownTurn   = queue.KnownTurn
)

// MaxPartitions bounds the streams that one request creates for a super stream.
const MaxPartitions = 1000

// The kinds of a StreamStart.
const StartNext, StartLast, StartOffset, StartTime = queueargs.StartNext, queueargs.StartLast, queueargs.StartOffset, queueargs.StartTime

// TakeTurns makes a stream's consumer one of the single active consumers with the given name. partition is the
// stream's index in its super stream, or -1. The callback says alternately that the consumer must start and stop. It
// must neither block nor call this package. After each stop, the connection's reader must call the returned
// function, so that the next consumer can start. The callback's epoch is the number of the turn.
func (ch *Channel) TakeTurns(tag, name string, partition int, changed func(active bool, epoch uint64)) (stopped func()) {
	c := ch.conn
	s := c.consumers.consumerByTag(ch, tag)
	if s == nil { // The stream is deleted, so the callback never runs.
		return nil
	}
	s.stream.takesTurns.Store(true)
	s.stream.progress.partition.Store(int32(partition))
	group := s.channelQueue.buffer.group
	// The gateway counts partitions from 1, and uses 0 for none.
	turn := groupmsg.Turn{Name: name, Partition: uint64(partition + 1), Joined: uint64(c.service.config.Clock.Now().UnixNano())}
	group.TakeTurns(s.id, turn, func(active bool, epoch uint64) {
		s.stream.progress.turn(active)
		changed(active, epoch)
	})
	return func() {
		c.submitter.flush() // The next consumer asks for the offset that this one has stored.
		group.EndTurn(s.id)
	}
}

// deletionWatches holds the callbacks of AfterDeletion.
type deletionWatches struct {
	sync.Mutex
	byQueue map[entry.QueueID]map[*func()]struct{}
}

// add registers a callback for a queue, until stop is called.
func (w *deletionWatches) add(q entry.QueueID, f func()) (stop func()) {
	w.Lock()
	defer w.Unlock()
	if w.byQueue == nil {
		w.byQueue = make(map[entry.QueueID]map[*func()]struct{})
	}
	if w.byQueue[q] == nil {
		w.byQueue[q] = make(map[*func()]struct{})
	}
	w.byQueue[q][&f] = struct{}{}
	return func() {
		w.Lock()
		defer w.Unlock()
		delete(w.byQueue[q], &f)
		if len(w.byQueue[q]) == 0 {
			delete(w.byQueue, q)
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

// AfterDeletion calls f, at least once, when q has left the topology. f must neither block nor call this
// package.
func (c *Connection) AfterDeletion(q *topology.Queue, f func()) (stop func()) {
	stop = c.service.deletions.add(q.ID, f)
	if now := c.Catalog().Queue(q.Name); now == nil || now.ID != q.ID {
		f()
	}
	return stop
}
