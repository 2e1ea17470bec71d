package migration

import (
	"context"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/bridge"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/copier"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/oldbroker"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// lastStoreTimeout is how long bridges that have ended may take to store their counts.
const lastStoreTimeout = time.Second

// bridges connects package bridge to a session.
type bridges struct {
	*bridge.Bridges
	session *session
	vhost   string
}

func newBridges(s *session, vhost string) *bridges {
	b := &bridges{session: s, vhost: vhost}
	m, _ := s.mode()
	b.Bridges = bridge.New(bridge.Config{
		Vhost: vhost, Attempt: s.attempt, Mode: m.ofBridges(), Ordered: s.source.Ordered,
		DialOld:  func(ctx context.Context) (*pumps.End, error) { return s.dialOld(ctx, vhost) },
		DialHere: func(ctx context.Context) (*pumps.End, error) { return s.dialHere(ctx, vhost) },
		Stored:   func(queue string) bridge.Counts { return bridge.Counts(s.counts.get(vhost, queue)) },
		Store: func(ctx context.Context, queue string) error {
			b.updateCounts(queue)
			return s.counts.store(ctx)
		},
		DeliveryLimit: s.deliveryLimit,
		// From 4.3 on, a dead consumer keeps its messages for a while, and later ones would overtake them.
		HasDeadNode: func() bool { return s.hasDeadNode.Load() && !oldbroker.IsRabbitMQ(s.oldBroker, 4, 3) },
		Rewrite:     s.rewriteReplyTo(vhost),
		Poll:        s.timing.Poll, Turn: s.timing.Turn, MaxPause: s.timing.MaxRetry,
	})
	return b
}

// deliveryLimit returns the limit at which one of the two sides drops a queue's message, or 0. The old broker's default
// counts also where this cluster has not copied it.
func (s *session) deliveryLimit(q *topology.Queue) int64 {
	here := int64(s.copying.Metadata.Settings(q).DeliveryLimit)
	if here == 0 && q.Type == "quorum" && q.Argument("x-delivery-limit") == nil && oldbroker.IsRabbitMQ(s.oldBroker, 4, 0) {
		return copier.DefaultDeliveryLimit
	}
	return here
}

// hasWorker reports whether the bridge of a queue may have a consumer. Safe from any goroutine.
func (s *session) hasWorker(vhost, queue string) bool {
	b, found := s.bridges.Load(vhost)
	return found && b.(*bridges).HasWorker(queue)
}

func (m mode) ofBridges() bridge.Mode {
	switch {
	case m.drain && m.back:
		return bridge.DrainBack
	case m.drain:
		return bridge.DrainForward
	case m.back:
		return bridge.Back
	}
	return bridge.Forward
}

// run follows the session's mode until ctx ends.
func (b *bridges) run(ctx context.Context) error {
	var follower sync.WaitGroup
	defer follower.Wait()
	following, stop := context.WithCancel(ctx)
	defer stop()
	follower.Go(func() { b.follow(following) })
	b.Run(ctx)
	b.updateAllCounts()
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastStoreTimeout)
	defer cancel()
	_ = b.session.counts.store(last) // Without this write, the stored Twice is only higher than necessary.
	return ctx.Err()
}

// follow passes the session's mode to the bridges, and their counts to the session, until ctx ends.
func (b *bridges) follow(ctx context.Context) {
	ticker := time.NewTicker(b.session.timing.Store)
	defer ticker.Stop()
	defer b.session.warn("bridges "+b.vhost, "")
	for {
		m, changed := b.session.mode()
		b.SetMode(m.ofBridges())
		select {
		case <-changed:
		case <-ticker.C:
			problem := b.updateAllCounts()
			if problem != "" {
				problem = "the bridges of vhost '" + b.vhost + "' have no connection: " + problem
			}
			b.session.warn("bridges "+b.vhost, problem)
		case <-ctx.Done():
			return
		}
	}
}

// updateAllCounts also returns why the bridges have no connection, or "".
func (b *bridges) updateAllCounts() (problem string) {
	queues, problem := b.Status()
	for i := range queues {
		b.updateCounts(queues[i].Queue)
	}
	return problem
}

// updateCounts reads the counts inside the update, so that older counts never replace newer ones.
func (b *bridges) updateCounts(queue string) {
	b.session.counts.update(b.vhost, queue, func(stored *apitypes.MigrationCounts) {
		if counts, found := b.ToStore(queue); found {
			*stored = apitypes.MigrationCounts(counts)
		}
	})
}

// figures returns the live figures of the queues. They are not complete while a side has no connection.
func (b *bridges) figures() (queues []apitypes.MigrationQueue, complete bool) {
	m, _ := b.session.mode()
	statuses, problem := b.Status()
	for _, s := range statuses {
		if s.Problem == "" && s.Missing && m.back && s.Here.Ready > 0 {
			s.Problem = "the old broker has no such queue: declare it there, or empty it here"
		}
		queues = append(queues, apitypes.MigrationQueue{
			Vhost: b.vhost, Name: s.Queue, MigrationCounts: apitypes.MigrationCounts(s.Counts), Checked: s.Checked,
			There: uint64(s.Old.Ready), Here: uint64(s.Here.Ready), InFlight: uint64(s.InFlight),
			ConsumersThere: s.Old.Consumers, ConsumersHere: s.Here.Consumers, Missing: s.Missing, Problem: s.Problem, Full: s.Full,
		})
	}
	return queues, problem == ""
}
