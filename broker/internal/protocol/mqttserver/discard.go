package mqttserver

import (
	"context"
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// sharedQueues returns the names of the queues of those subscriptions that are shared.
func sharedQueues(list []*subscription) (names []string) {
	for _, s := range list {
		if s.isShared {
			names = append(names, s.queue())
		}
	}
	return names
}

// discard deletes a session's own queues, and those of the named shared queues that no session has any more.
// A queue that is gone already causes no error.
func (s *Server) discard(ctx context.Context, vhost string, own []*topology.Queue, shared []string) error {
	var unshared []*topology.Queue
	var marks []byte // They let a migration delete the queues' twins.
	s.Store.View(func(t *topology.State) {
		for _, name := range shared {
			if q := t.Queue(vhost, name); q != nil && !t.HasSession(q) {
				unshared = append(unshared, q)
			}
		}
		for _, q := range slices.Concat(own, unshared) {
			marks = t.AppendMarkEnded(marks, q)
		}
	})
	if len(own)+len(unshared) == 0 {
		return nil
	}
	if len(marks) > 0 {
		if err := s.record(ctx, marks); err != nil {
			return err
		}
	}
	ctx, cancel := s.CallContext(ctx)
	defer cancel()
	for _, q := range own {
		if _, err := s.Store.DeleteQueue(ctx, q, false, false); err != nil {
			return err
		}
	}
	for _, q := range unshared {
		if err := s.deleteShared(ctx, q); err != nil {
			return err
		}
	}
	return nil
}

// deleteShared deletes a shared queue, unless it has just got a new member.
func (s *Server) deleteShared(ctx context.Context, q *topology.Queue) error {
	if s.Store.FormatLevel() >= topology.SharedQueueLevel {
		_, err := s.Store.Change(ctx, topology.AppendDeleteSharedQueue(nil, q))
		return err
	}
	// Beside release 0.4.0, only its consumer shows a new member.
	_, err := s.Store.DeleteQueue(ctx, q, true, false)
	if e, is := errors.AsType[*amqp.Error](err); is && e.Code == amqp.CodePreconditionFailed {
		return nil
	}
	return err
}
