package federation

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// cleanUp deletes the internal exchanges of an exchange link that was removed or changed, and its upstream
// queue unless that has messages. It keeps them if a current link still uses that queue. A link that keeps its
// resources gives them up only after a rename of this cluster, once their messages have passed.
func (l *federationLink) cleanUp(ctx context.Context, a *link.Attempt) error {
	successors := l.successors(a)
	isRenamed := slices.ContainsFunc(successors, func(next *federationLink) bool { return next.here.Cluster != l.here.Cluster })
	if slices.ContainsFunc(successors, l.sharesQueueWith) || (l.keepsResources && !isRenamed) {
		return nil
	}
	if err := l.deleteUpstreamQueue(ctx, a); err != nil {
		return fmt.Errorf("the queue that begins with 'federation: %s -> %s': %w", l.source, l.here.Cluster, err)
	}
	return nil
}

// successors returns the current links that have the same source exchange and the same destination
// exchange as this link.
func (l *federationLink) successors(a *link.Attempt) (list []*federationLink) {
	a.Config.Metadata.View(func(s *topology.State) { list = federationLinks(s) })
	return slices.DeleteFunc(list, func(next *federationLink) bool {
		return next.id.Vhost != l.id.Vhost || next.id.Kind != l.id.Kind || next.id.Name != l.id.Name || (next.source != l.source && next.problem == "")
	})
}

// sharesQueueWith reports whether a successor needs the link's queue, as far as the settings show. If
// an upstream's settings have become invalid, its queue is kept, because somebody will probably
// correct the settings.
func (l *federationLink) sharesQueueWith(next *federationLink) bool {
	if next.problem != "" {
		return next.name == l.name
	}
	return next.here.Cluster == l.here.Cluster && slices.ContainsFunc(next.uris, func(uri string) bool {
		return slices.ContainsFunc(l.uris, func(old string) bool { return pumps.RedactURI(old) == pumps.RedactURI(uri) })
	})
}

func (l *federationLink) deleteUpstreamQueue(ctx context.Context, a *link.Attempt) error {
	from, err := pumps.Dial(ctx, a, l.uris)
	if err != nil {
		return err
	}
	defer from.Close()
	if l.checkUpstreamSite(siteOf(from)) != nil {
		return nil // The link has declared nothing there.
	}
	queue := l.upstreamQueue(from.Vhost)
	if found, err := from.FindQueue(queue); found == nil || err != nil {
		return from.Explain(err)
	}
	if o, err := l.inspect(a, from, queue); err != nil || o.isForbidden() {
		return from.Explain(err) // Without an error, the queue is left to the other cluster.
	}
	// The lock must come before the look at the topology: see lock.go in package pumps.
	if err := pumps.LockForCleanUp(from, queue); err != nil {
		return err
	}
	if err := a.Config.Watcher.CatchUp(ctx); err != nil {
		return err
	}
	next, err := l.successorAt(ctx, a, siteOf(from))
	switch {
	case err != nil:
		return err
	case next == nil && l.keepsResources:
		return nil
	case next == nil:
		return from.Explain(l.retire(a, from, queue))
	case next.upstreamQueue(from.Vhost) == queue:
		return nil
	}
	if err := l.handOver(ctx, a, from, next); err != nil {
		return err
	}
	return from.Explain(l.deleteEmptied(from, queue))
}

// errQueueInUse makes the engine repeat a clean-up, which then looks for successors again.
var errQueueInUse = errors.New("the queue still has a consumer, which may hold messages")

// errQueueNotEmpty makes the engine repeat a handover.
var errQueueNotEmpty = errors.New("the queue has got more messages")

// unbindUnused deletes the internal exchanges of a queue, so that the queue stops filling. It returns how many
// messages the queue has then. It changes nothing if the queue has a consumer, which may be another cluster of the
// same name, or an older release that doesn't heed the lock.
func (l *federationLink) unbindUnused(e *pumps.End, queue string) (messages int, err error) {
	if _, err := countUnused(e, queue); err != nil {
		return 0, err
	}
	// The mark keeps namesakes away from the remaining messages. A predecessor's mark does that too.
	if _, err := l.mark(e, queue); err != nil && !errors.Is(err, errMarkLost) {
		return 0, err
	}
	if err := deleteInternalExchanges(e, queue); err != nil {
		return 0, err
	}
	return countUnused(e, queue)
}

// countUnused returns the number of a queue's messages, or errQueueInUse. A missing queue has none.
func countUnused(e *pumps.End, queue string) (messages int, err error) {
	found, err := e.FindQueue(queue)
	switch {
	case found == nil || err != nil:
		return 0, err
	case found.Consumers > 0:
		return 0, errQueueInUse
	}
	return found.Messages, nil
}

// retire ends the queue of a link without a successor. A link also ends when an unrelated policy wins, or its exchange
// is auto-deleted, so nobody may have meant to give up the waiting messages. Their queue stays for a later link.
func (l *federationLink) retire(a *link.Attempt, e *pumps.End, queue string) error {
	messages, err := l.unbindUnused(e, queue)
	if err != nil {
		return err
	}
	if messages > 0 {
		a.Config.Logger.Warn("an ended federation link leaves its waiting messages at the upstream; define the link again to get them, or delete the queue there",
			"vhost", l.id.Vhost, "exchange", l.id.Name, "upstream", l.id.Upstream, "queue", queue, "messages", messages)
		return nil
	}
	// RabbitMQ refuses the conditions for a quorum queue. Only a message that was published as the link ended can
	// arrive after the count.
	takesConditions := l.queueType != "quorum" || siteOf(e).ClusterID != ""
	_, err = e.Channel.QueueDelete(queue, takesConditions, takesConditions, false)
	return err
}

// deleteEmptied deletes the link's queue after handOver.
func (l *federationLink) deleteEmptied(e *pumps.End, queue string) error {
	switch messages, err := countUnused(e, queue); {
	case err != nil:
		return err
	case messages > 0:
		return errQueueNotEmpty
	case l.queueType == "quorum":
		return nil // RabbitMQ refuses the conditions for it, and a message may arrive after the count.
	}
	_, err := e.Channel.QueueDelete(queue, true, true, false)
	return err
}

// successorAt returns a successor whose URIs lead to the given site, or nil. Different URIs may lead to
// the same cluster, so it connects to find out.
func (l *federationLink) successorAt(ctx context.Context, a *link.Attempt, site topology.Site) (*federationLink, error) {
	for _, next := range l.successors(a) {
		if l.sharesQueueWith(next) {
			return l, nil // The link has come back in the meantime.
		}
		if next.owner == "" && next.name == l.name {
			return nil, errors.New("the changed link has no owner, so it can't take the waiting messages yet")
		}
		if next.owner == "" || next.problem != "" {
			continue
		}
		end, err := pumps.Dial(ctx, &link.Attempt{ID: next.id, Owner: next.owner, Config: a.Config}, next.uris)
		if err != nil && (next.name == l.name || ctx.Err() != nil) {
			return nil, err // The waiting messages must not be lost because of a typo in the new URI.
		}
		if err == nil {
			there := siteOf(end)
			end.Close()
			if there.Is(site) {
				return next, nil
			}
		}
	}
	return nil, nil
}

// handOver empties the link's queue after this cluster was renamed. The successor's queue has a
// different name. Messages that arrive while both queues are bound are forwarded twice.
func (l *federationLink) handOver(ctx context.Context, a *link.Attempt, from *pumps.End, next *federationLink) error {
	found, err := from.FindQueue(next.upstreamQueue(from.Vhost))
	if err != nil {
		return from.Explain(err)
	}
	if found == nil || found.Consumers == 0 { // A link consumes only after it has made its bindings.
		return errors.New("the link under the cluster's new name does not run yet")
	}
	queue := l.upstreamQueue(from.Vhost)
	messages, err := l.unbindUnused(from, queue)
	if messages == 0 || err != nil {
		return from.Explain(err)
	}
	to, err := pumps.Dial(ctx, a, []string{pumps.LocalURI(l.id.Vhost)})
	if err != nil {
		return err
	}
	pump := l.exchangePump(a, from, to, queue)
	defer func() { pump.To.Close() }()
	pump.Limit = messages
	return pump.Run(ctx, a)
}

func deleteInternalExchanges(e *pumps.End, queue string) error {
	for _, suffix := range suffixes {
		if err := e.Channel.ExchangeDelete(internalExchange(queue, suffix), false, false); err != nil {
			return err
		}
	}
	return nil
}
