package mqttsessions

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Queues deletes queues. messaging.Service documents the methods.
type Queues interface {
	DeleteSessionQueue(context.Context, *topology.Queue) error
	DeleteSharedQueue(context.Context, *topology.Queue) error
}

// DeleteQueues deletes a session's own queues, and those of the named shared queues that no session has any more.
// A queue that is gone already causes no error.
func (r *Registry) DeleteQueues(ctx context.Context, vhost string, own []*topology.Queue, shared []string) error {
	var unshared []*topology.Queue
	var marks []byte // They let a migration delete the queues' twins.
	r.config.Store.View(func(t *topology.State) {
		for _, name := range shared {
			if q := t.Queue(vhost, name); q != nil && !t.MQTT().HasSession(q) {
				unshared = append(unshared, q)
			}
		}
		for _, q := range slices.Concat(own, unshared) {
			marks = t.Migration().AppendMarkEnded(marks, q)
		}
	})
	if len(own)+len(unshared) == 0 {
		return nil
	}
	if len(marks) > 0 {
		if err := r.Record(ctx, marks); err != nil {
			return err
		}
	}
	ctx, cancel := r.config.CallContext(ctx)
	defer cancel()
	for _, q := range own {
		if err := r.config.Queues.DeleteSessionQueue(ctx, q); err != nil {
			return err
		}
	}
	for _, q := range unshared {
		if err := r.config.Queues.DeleteSharedQueue(ctx, q); err != nil {
			return err
		}
	}
	return nil
}
