package backbone

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/mirrormq/mirrormq/internal/pulse"
)

// embedded is the NATS server in this process, with the users of our own connections.
type embedded struct {
	*server.Server
	users   []*server.User    // by Class
	dialed  map[string]string // the addresses that the server keeps dialing, by broker name
	options *server.Options   // current options
	dials   *dials
}

// embedded returns the current server, or nil with external NATS.
func (b *Backbone) embedded() *embedded { return b.running.Load() }

// startEmbedded starts a server that dials all current peers. Brokers that join later dial it.
func (b *Backbone) startEmbedded(listen string) error {
	config := b.config
	config.Listen, config.Peers = listen, b.roster().peers()
	logger := newServerLogger(config.Logger, func() { b.members.post(event{kind: eventRouteLost}) })
	s, options, err := startServer(config, logger)
	if err != nil {
		return err
	}
	users := make([]*server.User, classes)
	for class := range Class(classes) {
		users[class] = options.Users[slices.IndexFunc(options.Users, func(u *server.User) bool { return u.Username == class.String() })]
	}
	b.running.Store(&embedded{s, users, config.Peers, options, logger.dials})
	return nil
}

const (
	// routeCheck is the interval between checks for dead routes and forgotten brokers. A problem must
	// show in deadChecks consecutive checks, because a closing route, or a paused broker that is
	// about to be redialed, looks the same.
	routeCheck = 500 * time.Millisecond
	// idleRouteCheck replaces routeCheck while all peers are up.
	idleRouteCheck = 2 * time.Second
	deadChecks     = 4
	// startPause is the time between attempts to restart the server.
	startPause = time.Second
)

// watchRoutes restarts the embedded server when it has a dead route or has stopped dialing a broker
// (see forgotten).
//
// nats-server 2.15 checks a new route connection and registers it later. A connection that closes
// in between, as happens on an overloaded machine, stays registered. The server then refuses every
// later connection of that class to the same broker as a duplicate. Only a restart clears this. A
// restarted server has a new id, so a restart also helps if the dead route is in the peer's server.
func (b *Backbone) watchRoutes() {
	ticker := pulse.New(routeCheck)
	defer ticker.Stop()
	found := make(map[uint64]int)
	var forgotten inRow
	for {
		select {
		case <-ticker.C:
		case <-b.members.stop:
			return
		}
		before := found
		found = make(map[uint64]int)
		for _, r := range b.embedded().deadRoutes() {
			if found[r.Rid] = before[r.Rid] + 1; found[r.Rid] == deadChecks {
				b.config.Logger.Warn("restarting the NATS server: a closed route to a broker is still registered and blocks new ones",
					"broker", r.RemoteName, "class", r.Account)
				b.restartEmbedded()
				break
			}
		}
		if err := b.embedded().updateRoutes(b.config.Name, b.roster()); err != nil {
			b.config.Logger.Error("the NATS server goes on dialing an address that a broker has left", "err", err)
		}
		if name := b.forgotten(); forgotten.found(name) == deadChecks {
			b.config.Logger.Warn("restarting the NATS server: it stopped dialing a broker whose name had resolved to the wrong host", "broker", name)
			b.restartEmbedded()
		}
		if len(found) == 0 && b.allUp() {
			ticker.Next(idleRouteCheck)
		} else {
			ticker.Next(routeCheck)
		}
	}
}

// allUp reports whether all peers are up.
func (b *Backbone) allUp() bool {
	return !slices.ContainsFunc(b.roster().others, func(n uint8) bool { return b.epochs[n].Load() == 0 })
}

// inRow counts consecutive occurrences of the same name.
type inRow struct {
	name  string
	times int
}

// found records one occurrence of name and returns the count. "" resets the count to 0.
func (r *inRow) found(name string) int {
	if name != r.name {
		*r = inRow{name: name}
	}
	if name != "" {
		r.times++
	}
	return r.times
}

// updateRoutes makes the server dial the brokers' new addresses and stop dialing their old ones.
// Otherwise it would dial an old address forever, and an unrelated host may own that address by
// now. The route is kept if another broker has taken over the address.
func (e *embedded) updateRoutes(self string, r *roster) error {
	routes := slices.Clone(e.options.Routes)
	for name, before := range e.dialed {
		n, stays := r.numbers[name]
		now := r.addresses[n]
		if name == self || stays && now == before {
			continue
		}
		if !slices.ContainsFunc(r.others, func(n uint8) bool { return r.addresses[n] == before }) {
			routes = slices.DeleteFunc(routes, func(u *url.URL) bool { return u.Host == before })
		}
		if !stays {
			delete(e.dialed, name)
			continue
		}
		e.dialed[name] = now
		if !slices.ContainsFunc(routes, func(u *url.URL) bool { return u.Host == now }) {
			routes = withRoute(routes, &e.options.Cluster, now)
		}
	}
	if slices.Equal(routes, e.options.Routes) {
		return nil
	}
	next := *e.options
	next.Routes = routes
	e.options = &next
	return e.ReloadOptions(&next)
}

// deadRoutes returns the registered routes of any class that no longer have a socket.
func (e *embedded) deadRoutes() (dead []*server.RouteInfo) {
	routes, err := e.Routez(nil)
	if err != nil {
		return nil // It never fails.
	}
	for _, r := range routes.Routes {
		// Skip the default account's routes, which are unused, and Ask's, whose names are never reused.
		if r.IP == "" && r.Account != "" && !strings.HasPrefix(r.RemoteName, askerName) {
			dead = append(dead, r)
		}
	}
	return dead
}

// restartEmbedded starts another server at the same address. All links break; our own
// connections find the new server by themselves.
func (b *Backbone) restartEmbedded() {
	listen := b.Addr()
	b.embedded().Shutdown()
	b.embedded().WaitForShutdown()
	for {
		err := b.startEmbedded(listen)
		if err == nil {
			return
		}
		b.config.Logger.Error("no other broker can be reached: the NATS server does not start", "err", err)
		pause := time.NewTimer(startPause)
		select {
		case <-pause.C:
		case <-b.members.stop:
			pause.Stop()
			return
		}
	}
}
