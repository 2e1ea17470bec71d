package migration

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/answers"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/copier"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/oldbroker"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/tables"
)

// relays holds a session's relays of subscriptions and answers.
type relays struct {
	mu struct {
		sync.Mutex
		byVhost map[string]*answers.Relay
		listing *listing // the latest one, or nil
	}
}

// listing is one reading of the old broker, which the relays of all vhosts share.
type listing struct {
	done chan struct{} // closed after the other fields are set
	at   time.Time
	// catalogs has an entry for each vhost of the migration.
	catalogs map[string]*answers.Catalog
	err      error
}

// relay returns the relay of a vhost. The bridges may ask for it just before runAnswers runs it.
func (s *session) relay(vhost string) *answers.Relay {
	s.relays.mu.Lock()
	defer s.relays.mu.Unlock()
	if s.relays.mu.byVhost == nil {
		s.relays.mu.byVhost = make(map[string]*answers.Relay)
	}
	if s.relays.mu.byVhost[vhost] == nil {
		s.relays.mu.byVhost[vhost] = answers.New(answers.Config{
			Vhost: vhost, View: s.attempt.Config.Metadata.View, Interval: s.timing.Look, Logger: s.logger,
			DialOld:  func(ctx context.Context) (*pumps.End, error) { return s.dialOld(ctx, vhost) },
			DialHere: func(ctx context.Context) (*pumps.End, error) { return s.dialHere(ctx, vhost) },
		})
	}
	return s.relays.mu.byVhost[vhost]
}

// rewriteReplyTo returns the hook that the bridges of a vhost call for each message.
func (s *session) rewriteReplyTo(vhost string) func(string, bool, *pumps.Outgoing) {
	relay := s.relay(vhost)
	return func(queue string, toOld bool, out *pumps.Outgoing) {
		out.ReplyTo = relay.ReplyTo(toOld, queue, out.ReplyTo)
	}
}

func runAnswers(ctx context.Context, s *session, vhost string) error {
	client, err := oldbroker.New(s.source)
	if err != nil {
		return err
	}
	defer client.Close()
	if !client.HasAPI() {
		return s.relay(vhost).Run(ctx, nil)
	}
	return s.relay(vhost).Run(ctx, func(ctx context.Context) (*answers.Catalog, error) {
		l, isNew := s.relays.currentListing(s.timing.Look / 2)
		if isNew {
			l.read(ctx, s, client)
		}
		select {
		case <-l.done:
			return l.catalogs[vhost], l.err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	})
}

// currentListing returns a listing that is being read, or is younger than maxAge. If the listing is new,
// the caller must read it.
func (r *relays) currentListing(maxAge time.Duration) (l *listing, isNew bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if l = r.mu.listing; l != nil && (!base.IsClosed(l.done) || time.Since(l.at) < maxAge) {
		return l, false
	}
	r.mu.listing = &listing{done: make(chan struct{})}
	return r.mu.listing, true
}

func (l *listing) read(ctx context.Context, s *session, client *oldbroker.Client) {
	defer close(l.done)
	l.catalogs, l.err = readCatalogs(ctx, s, client)
	l.at = time.Now()
}

// readCatalogs lists the old broker. It reads exchanges and bindings only if a side has temporary queues.
func readCatalogs(ctx context.Context, s *session, client *oldbroker.Client) (map[string]*answers.Catalog, error) {
	queues, err := client.Queues(ctx)
	if err != nil {
		return nil, err
	}
	catalogs, hasTemporary := make(map[string]*answers.Catalog), hasTemporaryQueues(s)
	for _, vhost := range s.vhosts {
		catalogs[vhost] = answers.NewCatalog()
	}
	for _, q := range queues {
		if c := catalogs[q.Vhost]; c != nil {
			c.AddQueue(q.Name, q.Exclusive || q.AutoDelete)
			hasTemporary = hasTemporary || q.Exclusive || q.AutoDelete
		}
	}
	if !hasTemporary {
		return catalogs, nil
	}
	exchanges, err := client.Exchanges(ctx)
	if err != nil {
		return nil, err
	}
	for _, x := range exchanges {
		if c := catalogs[x.Vhost]; c != nil {
			c.AddExchange(answers.Exchange{
				Name: x.Name, Kind: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal,
				Arguments: tables.ForClient(x.Arguments),
			})
		}
	}
	bindings, err := client.Bindings(ctx)
	for _, b := range bindings {
		if c := catalogs[b.Vhost]; c != nil && !b.ToExchange() {
			if oldbroker.IsRabbitMQ(s.oldBroker, 1, 0) {
				copier.RestoreVoids(b.Arguments)
			}
			c.AddBinding(b.Destination, b.Source, b.RoutingKey, tables.ForClient(b.Arguments))
		}
	}
	return catalogs, err
}

func hasTemporaryQueues(s *session) (has bool) {
	s.attempt.Config.Metadata.View(func(state *topology.State) {
		has = slices.ContainsFunc(state.Registry().Unsorted(), func(q *topology.Queue) bool { return q.Exclusive || q.AutoDelete })
	})
	return has
}
