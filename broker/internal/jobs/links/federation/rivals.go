package federation

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Several upstreams may lead to one cluster. Their links then have the same queue and the same internal
// exchanges, and would delete each other's bindings. So a link with such rivals deletes nothing until it
// has seen that it is the queue's only consumer. The other links, its rivals, wait.
//
// An exclusive queue would be a simpler lock, but RabbitMQ keeps it locked while its node is down.

// rivalPoll is the mean interval at which a waiting link looks at the queue. The intervals are
// random, so that two links don't make way for each other again and again.
const rivalPoll = 500 * time.Millisecond

const rivalReason = "stands by: another link already consumes from this upstream's queue"

// hasRivals reports whether another upstream has a link between the same two exchange names.
func (b *binder) hasRivals() bool {
	l := b.link
	var all []*federationLink
	b.attempt.Config.Metadata.View(func(s *topology.State) {
		for _, c := range catalogsOf(s) {
			if c.vhost == l.id.Vhost {
				all = linksOf(l.id.Kind, l.id.Name, l.here, c.chosenBy(s.ExchangePolicies(c.vhost, l.id.Name)))
			}
		}
	})
	return slices.ContainsFunc(all, func(other *federationLink) bool { return other.id != l.id && other.source == l.source })
}

// isTaken reports whether the queue has more consumers than the link's own.
func (b *binder) isTaken(own int) (bool, error) {
	q, err := b.end.Channel.QueueDeclarePassive(b.queue, true, false, false, false, nil)
	return q.Consumers > own, err
}

// awaitRivals waits until no rival consumes from the queue.
func (b *binder) awaitRivals(ctx context.Context) error {
	if !b.hasRivals() {
		return nil
	}
	for taken := b.madeWay; ; {
		if taken {
			b.attempt.Running(false)
			b.attempt.Waiting(rivalReason)
			if err := base.Sleep(ctx, rivalPoll/2+rand.N(rivalPoll)); err != nil {
				return err
			}
		}
		var err error
		if taken, err = b.isTaken(0); !taken {
			return err
		}
	}
}

// serve runs the pump, and keeps the bindings up to date. It returns nil if a rival has started at the same
// time. The pump has then passed the messages that it had received.
func (b *binder) serve(ctx context.Context, pump *pumps.Pump) error {
	consuming, makeWay := make(chan struct{}), make(chan struct{})
	pump.Until = makeWay
	pump.OnConsume = func() {
		b.attempt.Waiting("")
		close(consuming)
	}
	return b.attempt.Together(ctx,
		func(ctx context.Context) error { return pump.Run(ctx, b.attempt) },
		func(ctx context.Context) error {
			select {
			case <-consuming:
			case <-ctx.Done():
				return ctx.Err()
			}
			err := b.claim()
			if err == nil && b.madeWay {
				close(makeWay)
				<-ctx.Done()
			} else if err == nil {
				err = b.follow(ctx)
			}
			return pumps.AtSource(b.end.Explain(err))
		})
}

// claim deletes the stale bindings, or sets b.madeWay. REQUIRES: the link consumes from the queue.
func (b *binder) claim() (err error) {
	b.madeWay = false
	if b.hasRivals() {
		if b.madeWay, err = b.isTaken(1); b.madeWay || err != nil {
			return err
		}
		// A rival may have come and gone since prepare, and may have deleted the prepared exchange.
		if err := b.fill(b.suffix); err != nil {
			return err
		}
	}
	return b.finish()
}
