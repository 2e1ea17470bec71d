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

// binding is a binding of a shovel's queue. Its JSON is a stored format.
type binding struct {
	Exchange string `json:"exchange"`
	Key      string `json:"key"`
}

// binding returns the binding that a source asks for. REQUIRES: the source is an exchange.
func (e *shovelEnd) binding() binding { return binding{*e.exchange, link.OrEmpty(e.key)} }

func (b binding) add(at *pumps.End, queue string) error {
	return at.Channel.QueueBind(queue, b.Key, b.Exchange, false, nil)
}

func unbind(at *pumps.End, queue string, bindings ...binding) error {
	for _, b := range bindings {
		err := at.Channel.QueueUnbind(queue, b.Key, b.Exchange, nil)
		// With NotFound, the binding has ended with its exchange.
		if err != nil && at.ReopenAfter(err, amqp091.NotFound) == nil {
			return err
		}
	}
	return nil
}

// declareOwnQueue returns the name of the declared queue. The source generates one if the given name is "".
func declareOwnQueue(at *pumps.End, name string) (string, error) {
	// The vhost's default type may have a delivery limit, or be a stream.
	arguments := amqp091.Table{"x-queue-type": "classic", pumps.PurposeArgument: "shovel"}
	q, err := at.Channel.QueueDeclare(name, true, false, false, false, arguments)
	return q.Name, err
}

// bindOwnQueue returns the queue that collects the exchange's messages. If the source's user may not declare that
// queue's name, the source generates one: see generated_queue.go.
func (s *shovelRun) bindOwnQueue(ctx context.Context, a *link.Attempt, at *pumps.End) (queue string, err error) {
	generated := readGenerated(a)
	found, err := generated.findInUse(at)
	if err != nil {
		return "", err
	}
	if found != nil {
		return found.Name, s.bindGenerated(ctx, generated, found, at)
	}
	queue = ownQueueName(a, at)
	if err := pumps.AwaitCleanUp(ctx, at, queue); err != nil {
		return "", err
	}
	_, err = declareOwnQueue(at, queue)
	if err == nil {
		return queue, s.from.binding().add(at, queue)
	}
	if at.ReopenAfter(err, amqp091.AccessRefused) == nil || isKnownToExist(at, queue) {
		return "", err // A second queue would leave the messages in the first one behind.
	}
	return s.generateQueue(ctx, generated, at)
}

// isKnownToExist reports whether the source says that it has a queue. It may refuse to tell.
func isKnownToExist(at *pumps.End, queue string) bool {
	exists, err := at.HasQueue(queue)
	at.ReopenAfter(err, amqp091.AccessRefused)
	return exists
}

// expectTemporaryQueue prepares a pump for a queue that collects messages only while the attempt runs.
func expectTemporaryQueue(p *pumps.Pump) {
	p.Inexact = true // The link's status must not claim exactly-once.
	p.Redial = nil   // While the destination is away, the queue would fill the source's memory.
}

func (e *shovelEnd) hasBindingOf(other *shovelEnd) bool {
	return other.exchange != nil && e.binding() == other.binding()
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
	if err := cleanUpGenerated(ctx, a, at); err != nil {
		return err
	}
	queue := ownQueueName(a, at)
	found, err := at.FindQueue(queue)
	if at.ReopenAfter(err, amqp091.AccessRefused) != nil {
		return nil // The shovel can't have used that name.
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
		return at.Explain(retireQueue(a, at, queue, e.binding()))
	case !e.hasBindingOf(next):
		return at.Explain(unbind(at, queue, e.binding()))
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
func retireQueue(a *link.Attempt, at *pumps.End, queue string, bindings ...binding) error {
	found, err := at.FindQueue(queue)
	if found == nil || err != nil {
		return err
	}
	if found.Consumers > 0 {
		return errors.New("the shovel's queue still has a consumer, which may hold messages")
	}
	if found.Messages > 0 {
		a.Config.Logger.Warn("a shovel has left its source, where messages still wait: take them from its queue there, or delete that queue",
			"vhost", a.ID.Vhost, "name", a.ID.Name, "queue", queue, "at", at.URI)
		return unbind(at, queue, bindings...)
	}
	_, err = at.Channel.QueueDelete(queue, true, true, false)
	return err
}
