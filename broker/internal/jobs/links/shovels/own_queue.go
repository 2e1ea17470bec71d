package shovels

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// A shovel that reads an exchange binds a durable queue of its own at the source. That queue collects the messages
// while the shovel is not connected, and ends with the shovel.

// ownQueueName returns the name of a shovel's queue, which no change of the definition affects. At another broker,
// the name also differs from those of other clusters' shovels. Here it doesn't depend on the cluster, so that a shovel
// finds its queue in a restored backup. The name is a stored format.
func ownQueueName(a *link.Attempt, at *pumps.End) string {
	var cluster string
	if !at.Local {
		a.Config.Metadata.View(func(s *topology.State) {
			// Unlike the id, the first name survives a recovery and the promotion of a standby.
			cluster = cmp.Or(s.Members().Name, fmt.Sprint(s.Members().Cluster))
		})
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", cluster, a.ID.Vhost, a.ID.Name))
	return fmt.Sprintf("mirrormq.shovel.%.40s.%x", a.ID.Name, sum[:8])
}

// bindOwnQueue gives the pump the queue that collects the exchange's messages. If the source's user may not declare
// that queue, a temporary one stands in.
func (e *shovelEnd) bindOwnQueue(ctx context.Context, a *link.Attempt, p *pumps.Pump) error {
	at := p.From
	p.Queue = ownQueueName(a, at)
	if err := pumps.AwaitCleanUp(ctx, at, p.Queue); err != nil {
		return at.Explain(err)
	}
	// The vhost's default type may have a delivery limit, or be a stream.
	arguments := amqp091.Table{"x-queue-type": "classic", pumps.PurposeArgument: "shovel"}
	q, err := at.Channel.QueueDeclare(p.Queue, true, false, false, false, arguments)
	if at.ReopenAfter(err, amqp091.AccessRefused) != nil {
		a.Config.Logger.Warn("a shovel may not declare its durable queue, and so loses messages whenever it reconnects: grant the permissions",
			"vhost", a.ID.Vhost, "name", a.ID.Name, "queue", p.Queue, "at", at.URI)
		q, err = at.Channel.QueueDeclare("", false, false, true, false, nil)
		p.Queue = q.Name
		expectTemporaryQueue(p)
	}
	if err == nil {
		err = at.Channel.QueueBind(p.Queue, link.OrEmpty(e.key), *e.exchange, false, nil)
	}
	return at.Explain(err)
}

// expectTemporaryQueue prepares a pump for a queue that collects messages only while the attempt runs.
func expectTemporaryQueue(p *pumps.Pump) {
	p.Inexact = true // The link's status must not claim exactly-once.
	p.Redial = nil   // While the destination is away, the queue would fill the source's memory.
}

func (e *shovelEnd) hasBindingOf(other *shovelEnd) bool {
	return other.exchange != nil && *e.exchange == *other.exchange && link.OrEmpty(e.key) == link.OrEmpty(other.key)
}

// currentSource returns the source in a shovel's current definition, or nil if the shovel is deleted.
func currentSource(a *link.Attempt) (source *shovelEnd) {
	a.Config.Metadata.View(func(s *topology.State) {
		for _, spec := range slices.Concat(Plan(s), PlanStatic(s)) {
			if spec.ID == a.ID {
				current := &shovel{static: spec.Describe.Static}
				current.parse(spec.Settings, true)
				source = &current.from
			}
		}
	})
	return source
}

// dialToCleanUp connects to a source. The shovel's queue must end even if its owner is deleted, or has lost the
// rights. So the connection has all rights in this cluster, and must touch only that queue and its lock.
func (e *shovelEnd) dialToCleanUp(ctx context.Context, a *link.Attempt) (*pumps.End, error) {
	return pumps.Dial(ctx, &link.Attempt{ID: a.ID, Owner: users.Operator, Config: a.Config}, e.uris)
}

// cleanUpOwnQueue removes the queue or the binding that a deleted or changed shovel no longer uses, but no message.
func (e *shovelEnd) cleanUpOwnQueue(ctx context.Context, a *link.Attempt) error {
	if next := currentSource(a); next != nil && slices.Equal(e.uris, next.uris) && e.hasBindingOf(next) {
		return nil
	}
	if e.isInDeletedVhost(a) {
		return nil
	}
	at, err := e.dialToCleanUp(ctx, a)
	if err != nil {
		return err
	}
	defer at.Close()
	queue := ownQueueName(a, at)
	found, err := at.FindQueue(queue)
	if at.ReopenAfter(err, amqp091.AccessRefused) != nil {
		return nil // The shovel has used a temporary queue.
	}
	if found == nil || err != nil {
		return at.Explain(err)
	}
	// The lock must come before the look at the topology: see lock.go in package pumps.
	if err := pumps.LockForCleanUp(at, queue); err != nil {
		return err
	}
	if err := a.Config.Watcher.CatchUp(ctx); err != nil {
		return err
	}
	next := currentSource(a)
	isInherited, err := next.meetsLock(ctx, a)
	switch {
	case err != nil:
		return err
	case !isInherited:
		return at.Explain(e.retireQueue(a, at, queue))
	case !e.hasBindingOf(next):
		return at.Explain(e.unbind(at, queue))
	}
	return nil
}

// isInDeletedVhost reports whether the end lies in a vhost of this cluster that is gone, with all its queues.
func (e *shovelEnd) isInDeletedVhost(a *link.Attempt) bool {
	uri, err := pumps.ParseURI(e.uris[0])
	if err != nil || !uri.IsLocal() {
		return false
	}
	var exists bool
	a.Config.Metadata.View(func(s *topology.State) { _, exists = s.Vhost(cmp.Or(uri.Vhost, "/")) })
	return !exists
}

// meetsLock reports whether a source, which may be nil, uses the queue that the caller has locked. Different URIs
// may lead to the same queue, so it connects to find out.
func (e *shovelEnd) meetsLock(ctx context.Context, a *link.Attempt) (bool, error) {
	if e == nil || e.exchange == nil {
		return false, nil
	}
	at, err := e.dialToCleanUp(ctx, a)
	if err != nil {
		return false, err
	}
	defer at.Close()
	return pumps.IsLockedForCleanUp(at, ownQueueName(a, at))
}

// retireQueue deletes a queue that no shovel reads any more. One that has messages is only unbound.
func (e *shovelEnd) retireQueue(a *link.Attempt, at *pumps.End, queue string) error {
	found, err := at.FindQueue(queue)
	if found == nil || err != nil {
		return err
	}
	if found.Consumers > 0 {
		return errors.New("the shovel's queue still has a consumer, which may hold messages")
	}
	if found.Messages > 0 {
		a.Config.Logger.Warn("a shovel has left its source, where messages still wait: define it again to get them, or delete the queue there",
			"vhost", a.ID.Vhost, "name", a.ID.Name, "queue", queue, "at", at.URI)
		return e.unbind(at, queue)
	}
	_, err = at.Channel.QueueDelete(queue, true, true, false)
	return err
}

func (e *shovelEnd) unbind(at *pumps.End, queue string) error {
	err := at.Channel.QueueUnbind(queue, link.OrEmpty(e.key), *e.exchange, nil)
	if at.ReopenAfter(err, amqp091.NotFound) != nil {
		return nil // The binding has ended with its exchange.
	}
	return err
}
