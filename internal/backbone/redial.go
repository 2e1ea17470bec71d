package backbone

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// A NATS server waits a second before it dials a lost route again. Then both ends dial at about the same
// time, and each may close the other's connection as a duplicate, which costs another second. So one of
// the two brokers redials at once.

const (
	// redialPause is the shortest time between two such redials of one broker. A redial closes the
	// connections that are being made, so faster redials could keep a slow server from ever connecting.
	redialPause = 5 * time.Second
	// The routes of a broker close one after another. A redial looks up to closeChecks times whether all
	// of them are closed, with closeCheck in between.
	closeChecks = 20
	closeCheck  = 10 * time.Millisecond
)

// redialsFirst reports whether this broker, and not broker n, redials their lost route at once. Of two
// founders, that is the one with the lower slot. Otherwise it is the one with the higher slot, because a
// running server does not dial a broker that joined later.
func (b *Backbone) redialsFirst(n uint8) bool {
	if int(max(b.self, n)) < b.founders {
		return b.self < n
	}
	return b.self > n
}

// redialSoon tells watchRoutes that the route to broker n is lost. It never blocks.
func (b *Backbone) redialSoon(n uint8) {
	if !b.redialsFirst(n) {
		return
	}
	select {
	case b.lostRoutes <- n:
	default: // The server redials by itself.
	}
}

// redialLost redials broker n if all routes to it are closed. A redial would close the remaining ones, and
// on a starved machine each new loss would cause the next redial. The argument last holds the time of the
// previous redial. REQUIRES: called by watchRoutes.
func (b *Backbone) redialLost(ctx context.Context, n uint8, last *time.Time) {
	s, name := embeddedOf(b), b.name(n)
	if _, dials := s.dialed[name]; !dials || time.Since(*last) < redialPause {
		return
	}
	for checks := 1; s.routesTo(name) > 0; checks++ {
		if checks == closeChecks || base.Sleep(ctx, closeCheck) != nil {
			return
		}
	}
	*last = time.Now()
	err := s.redial(name)
	b.config.Logger.Debug("dialing a broker again: its routes are lost", "broker", name, "err", err)
}
