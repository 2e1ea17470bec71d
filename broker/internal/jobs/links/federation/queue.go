package federation

import (
	"context"
	"fmt"
	"slices"
	"sync"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	codec "github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/tables"
)

// linkPriority is the priority of a queue link's consumer. The upstream serves its own consumers
// first, and does not count the link as demand for its own links.
const linkPriority = -1

// runQueue makes one attempt of a queue link. The link consumes only while the federated queue has
// demand. Without demand, the link holds two idle connections, and waits for the queue's leader.
func (l *federationLink) runQueue(ctx context.Context, a *link.Attempt) error {
	from, to, err := l.dialBoth(ctx, a)
	if err != nil {
		return err
	}
	defer from.Close()
	pump := l.pump(a, from, to, l.source, func(d *amqp091.Delivery, out *pumps.Outgoing) bool {
		recordVisit(d, out, from.URI, l.source)
		out.ToQueue(l.id.Name)
		return true
	})
	defer func() { pump.To.Close() }()
	if err := l.ensureSourceQueue(a, from); err != nil {
		return pumps.AtSource(from.Explain(err))
	}
	a.Running(pumps.NewOnce(a, from.Connection.Properties, to.Connection.Properties, l.ackMode == pumps.OnConfirm).Active)
	pump.ConsumerArguments = amqp091.Table{"x-priority": int64(linkPriority)}
	pump.Mover.Applies = func() (deduplicates bool) {
		a.Config.Metadata.View(func(s *topology.State) {
			q := s.Queue(l.id.Vhost, l.id.Name)
			deduplicates = q != nil && q.Deduplication().Header != ""
		})
		return deduplicates
	}
	var watchers sync.WaitGroup
	defer watchers.Wait()
	watching, stop := context.WithCancel(ctx)
	defer stop()
	pump.Resume = func() error { return awaitTurn(watching, a, pump, &watchers) }
	for err == nil {
		if err = pump.Resume(); err == nil {
			err = pump.Run(ctx, a)
		}
	}
	return err
}

// awaitTurn waits for demand, and sets the pump's Until to the end of that demand.
func awaitTurn(ctx context.Context, a *link.Attempt, pump *pumps.Pump, watchers *sync.WaitGroup) error {
	err := a.Together(ctx,
		func(ctx context.Context) error { return a.AwaitDemand(ctx, true) },
		func(ctx context.Context) error { return awaitFailure(ctx, pump.From, pump.To) })
	if err != nil {
		return err
	}
	satisfied := make(chan struct{})
	pump.Until = satisfied
	watchers.Go(func() {
		defer close(satisfied)
		// After an error the pump stops, and the next wait reports the error.
		_ = link.Guard(a.Config.Logger, func() error { return a.AwaitDemand(ctx, false) })
	})
	return nil
}

// ensureSourceQueue declares the source queue if it is missing, with the federated queue's settings.
func (l *federationLink) ensureSourceQueue(a *link.Attempt, from *pumps.End) error {
	if found, err := from.FindQueue(l.source); found != nil || err != nil {
		return err
	}
	var q *topology.Queue
	a.Config.Metadata.View(func(s *topology.State) { q = s.Queue(l.id.Vhost, l.id.Name) })
	if q == nil {
		return fmt.Errorf("the federated queue '%s' was deleted", l.id.Name)
	}
	_, err := from.Channel.QueueDeclare(l.source, q.Durable, q.AutoDelete, false, false, tables.ForClient(q.Arguments))
	return err
}

// awaitFailure waits until ctx ends or a connection is lost.
func awaitFailure(ctx context.Context, from, to *pumps.End) error {
	select {
	case <-from.Socket.Closed:
		return pumps.AtSource(from.Explain(pumps.ErrConnectionLost))
	case <-to.Socket.Closed:
		return pumps.AtDestination(to.Explain(pumps.ErrConnectionLost))
	case <-ctx.Done():
		return ctx.Err()
	}
}

// recordVisit adds the source queue to a message's header x-received-from. A message may pass a link
// many times, so each queue has one table, which counts the visits.
func recordVisit(d *amqp091.Delivery, out *pumps.Outgoing, uri, queue string) {
	hops := tablesIn(d.Headers[topology.ReceivedFromHeader])
	if len(hops) == 0 {
		out.SetHeader("x-original-exchange", d.Exchange)
		out.SetHeader("x-original-routing-key", d.RoutingKey)
	}
	var visits int64
	hops = slices.DeleteFunc(hops, func(item any) bool {
		hop := item.(amqp091.Table)
		same := hop["uri"] == uri && hop["queue"] == queue
		if same {
			visits, _ = codec.Integer(hop["visit-count"])
		}
		return same
	})
	newest := amqp091.Table{"uri": uri, "queue": queue, "redelivered": d.Redelivered, "visit-count": visits + 1}
	out.SetHeader(topology.ReceivedFromHeader, append([]any{newest}, hops...))
}
