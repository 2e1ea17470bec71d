package bench

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/internal/base"
)

// This file lets a run survive the loss of a broker. A publisher doesn't repeat the messages that had no confirm, because
// the cluster may have them. They may arrive, but don't count as lost if they don't.

// reconnectPause is the pause after all brokers have failed a client once.
const reconnectPause = 100 * time.Millisecond

// sparesFor returns the target's spare URLs, beginning after the given one, which comes last.
func (t Target) sparesFor(url string) []string {
	next := slices.Index(t.spares, url) + 1
	return slices.Concat(t.spares[next:], t.spares[:next])
}

// atAny calls connect with the URL, and with one spare after the other while it finds their brokers gone.
func (t Target) atAny(url string, connect func(url string) error) error {
	err := connect(url)
	for _, spare := range t.sparesFor(url) {
		if driver.IsLost(err) && spare != url {
			err = connect(spare)
		}
	}
	return err
}

// survives reports whether a client whose connection has failed should open another one.
func (t Target) survives(err error) bool { return len(t.spares) > 0 && driver.IsLost(err) }

// reconnect replaces the connection that was lost at a URL. It tries all spares in turn, for Scenario.Drain.
func (r *run) reconnect(ctx context.Context, target Target, lost string, connect func(url string) error) error {
	r.reconnects.Add(1)
	for began := time.Now(); ; {
		var err error
		for _, url := range target.sparesFor(lost) {
			if err = connect(url); err == nil {
				r.lastAlive.Store(&url)
				return nil
			}
		}
		if time.Since(began) >= r.Drain {
			return fmt.Errorf("bench: no broker has taken a client back for %s: %w", r.Drain, err)
		}
		if base.Sleep(ctx, reconnectPause) != nil {
			return context.Cause(ctx)
		}
	}
}

// lostConnections returns how many connections the publishers and the consumers have lost, including those that their
// driver has replaced by itself. REQUIRES: no worker runs.
func (r *run) lostConnections() (all, ofConsumers uint64) {
	ofConsumers = sum(r.consumers, func(c *consumer) uint64 { return c.reconnects + driver.Reconnects(c.in) })
	return ofConsumers + sum(r.publishers, func(p *publisher) uint64 { return p.reconnects + driver.Reconnects(p.out) }), ofConsumers
}
