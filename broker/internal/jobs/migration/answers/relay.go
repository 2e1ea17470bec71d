package answers

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Config holds what the relay of one vhost needs.
type Config struct {
	Vhost string
	// DialOld and DialHere connect to the vhost at the old broker and in this cluster. The relay holds at
	// most two connections to each side, and only while it has work there.
	DialOld, DialHere func(context.Context) (*pumps.End, error)
	// View runs a function under the read lock of this cluster's topology.
	View func(func(*topology.State))
	// Interval is the time between two listings.
	Interval time.Duration
	Logger   *slog.Logger
}

// idleIntervals is how many intervals pass before the relay checks an unused reply inbox, closes an
// unused connection, or repeats a bind.
const idleIntervals = 15

func (c *Config) idleTime() time.Duration { return idleIntervals * c.Interval }

// Relay passes messages to the temporary queues of one vhost, in both directions.
type Relay struct {
	config     Config
	old, here  *side
	oldCatalog atomic.Pointer[Catalog] // the latest listing, or nil
	goroutines sync.WaitGroup
	warnings   warnings
}

// New returns a relay that does nothing until Run is called.
func New(config Config) *Relay {
	r := &Relay{config: config}
	r.warnings.logger = config.Logger.With("vhost", config.Vhost)
	r.old = newSide(&r.config, "the old broker", config.DialOld, &r.warnings)
	r.here = newSide(&r.config, "this cluster", config.DialHere, &r.warnings)
	for _, s := range []*side{r.old, r.here} {
		s.sender = newSide(s.config, s.name, s.dial, s.warnings)
	}
	return r
}

// Run works until ctx ends, and then closes the relay's connections. It logs failures and tries again.
// It returns an error only after a panic, and may then be called again.
//
// listOld lists the vhost at the old broker. If listOld is nil, the relay declares no shadows.
func (r *Relay) Run(ctx context.Context, listOld func(context.Context) (*Catalog, error)) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	var failure sync.Once
	start := func(f func()) {
		r.goroutines.Go(func() {
			if panicked := link.Guard(r.config.Logger, func() error { f(); return nil }); panicked != nil {
				failure.Do(func() { err = panicked })
				cancel()
			}
		})
	}
	for _, s := range []*side{r.old.sender, r.here.sender, r.old, r.here} {
		s.onConsume = func(hold func(int), in *inbox, deliveries <-chan amqp091.Delivery) {
			taken := make(chan *amqp091.Delivery, prefetch)
			start(func() { s.take(hold, deliveries, taken) })
			start(func() { r.forward(s, hold, in, taken) })
		}
		s.open()
		start(func() { s.run(ctx) })
	}
	start(func() { r.watch(ctx, listOld) })
	r.goroutines.Wait()
	cancel()
	return err
}

func (r *Relay) opposite(s *side) *side {
	if s == r.old {
		return r.here
	}
	return r.old
}

// watch keeps the inboxes in line with the clients' queues.
func (r *Relay) watch(ctx context.Context, listOld func(context.Context) (*Catalog, error)) {
	ticker := time.NewTicker(r.config.Interval)
	defer ticker.Stop()
	for {
		if listOld != nil {
			r.alignShadows(ctx, listOld)
		}
		r.alignReplies(r.old)
		r.alignReplies(r.here)
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// alignShadows lists both sides, and declares, binds and deletes shadows. If the old broker does not
// answer, its previous listing applies.
func (r *Relay) alignShadows(ctx context.Context, listOld func(context.Context) (*Catalog, error)) {
	if listed, err := listOld(ctx); err == nil {
		r.oldCatalog.Store(listed)
	} else if ctx.Err() == nil {
		r.warnings.add(fmt.Errorf("listing the old broker's subscribers: %w", err))
	}
	old := r.oldCatalog.Load()
	if old == nil {
		return
	}
	var here *Catalog
	r.config.View(func(s *topology.State) { here = catalogOf(s, r.config.Vhost) })
	r.placeShadows(r.here, old, here)
	r.placeShadows(r.old, here, old)
}

// placeShadows gives the side s the shadows for the subscribers in home. Each shadow is a job of its own,
// so that messages pass in between.
func (r *Relay) placeShadows(s *side, home, other *Catalog) {
	shadows, omitted := planShadows(home, other)
	if omitted > 0 {
		r.warnings.add(fmt.Errorf("more than %d subscribers listen to %s: the others hear only their own side", maxShadows, s.name))
	}
	var obsolete []string
	s.do(func(context.Context) error {
		obsolete = s.shadowsExcept(shadows)
		return nil
	})
	for _, name := range obsolete {
		s.do(func(ctx context.Context) error { return s.deleteInbox(ctx, name) })
	}
	for name, wanted := range shadows {
		s.do(func(ctx context.Context) error { return s.alignShadow(ctx, name, wanted) })
	}
}

// forward passes the messages of an inbox on the side "from" to the client's queue on the other side.
// It drops a message that it can't publish.
func (r *Relay) forward(from *side, hold func(int), in *inbox, deliveries <-chan *amqp091.Delivery) {
	defer close(in.ended)
	to := r.opposite(from)
	for d := range deliveries {
		size := pumps.SizeOf(d)
		d.ReplyTo = r.replyAddress(from, in.target, d.ReplyTo)
		to.sender.do(func(ctx context.Context) error {
			return to.sender.publish(ctx, d, func(out *pumps.Outgoing) { r.address(to, in.target, out) })
		})
		from.release(hold, d, size)
	}
}

// address directs a message to one queue, and keeps as much of its original address as the side allows.
func (r *Relay) address(to *side, queue string, out *pumps.Outgoing) {
	exchange, key := out.Exchange, out.Key
	if exchange == "" {
		key = queue
	}
	out.ToQueue(queue)
	switch {
	case to == r.here:
		out.SetHeader(entry.BridgeHeader, amqp091.Table{"exchange": exchange, "key": key})
	case exchange != "":
		out.SetHeader("x-original-exchange", exchange)
		// RabbitMQ lets only the owner bind an exclusive queue, so an exchange of ours can't keep the key. But
		// the default exchange also routes by the header BCC. That is safe unless the key names a queue.
		if r.mayNameQueue(key) {
			out.SetHeader("x-original-routing-key", key)
		} else {
			out.Key = key
			out.SetHeader("BCC", []any{queue})
		}
	}
}

// mayNameQueue reports whether the old broker may have a queue with the given name. It misses a queue that
// a client has declared there since the latest listing, so it does not trust an outdated listing.
func (r *Relay) mayNameQueue(key string) bool {
	old := r.oldCatalog.Load()
	if old == nil || time.Since(old.at) > r.config.idleTime() {
		return true
	}
	exists, _ := r.findHere(key)
	return exists || isGenerated(key) || pumps.IsHelper(key) || old.hasQueue(key)
}

// findHere looks a queue up in this cluster.
func (r *Relay) findHere(name string) (exists, temporary bool) {
	r.config.View(func(s *topology.State) {
		if q := s.Queue(r.config.Vhost, name); q != nil {
			exists, temporary = true, isTemporary(q)
		}
	})
	return exists, temporary
}
