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
	dialed  map[string]string // the addresses that it dials for ever, by name
	options *server.Options   // of now
	dials   *dials
}

// embedded is the server of now, nil with external NATS.
func (b *Backbone) embedded() *embedded { return b.running.Load() }

// startEmbedded starts a server that dials all brokers of now. Those who join later dial it.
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
	// routeCheck is how often dead routes and forgotten brokers are looked for, and deadChecks how often in a row one
	// must be found: a route that is just being closed looks the same, and so does a broker that was paused until the
	// server dials it again.
	routeCheck = 500 * time.Millisecond
	// calmRouteCheck is the same while all others are up.
	calmRouteCheck = 2 * time.Second
	deadChecks     = 4
	// startPause is the time between attempts to start the server anew.
	startPause = time.Second
)

// watchRoutes starts the embedded server anew when it has a dead route, or has given a broker up: see
// forgotten.
//
// nats-server 2.15 checks a new route connection, and registers it later. One that closes in
// between, as on an overloaded machine, stays registered, and all later ones of its class to the
// same broker are refused as duplicates. Nothing else makes the server forget it. A server that
// is started anew has another id, so this also helps where the other broker's has the dead route.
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
				b.config.Logger.Warn("the NATS server refuses a route to a broker since it takes a closed one for open: it is started anew",
					"broker", r.RemoteName, "class", r.Account)
				b.restartEmbedded()
				break
			}
		}
		if err := b.embedded().updateRoutes(b.config.Name, b.roster()); err != nil {
			b.config.Logger.Error("the NATS server goes on dialing an address that a broker has left", "err", err)
		}
		if name := b.forgotten(); forgotten.found(name) == deadChecks {
			b.config.Logger.Warn("the NATS server has given a broker up, whose name has led to another one: it is started anew", "broker", name)
			b.restartEmbedded()
		}
		if len(found) == 0 && b.allUp() {
			ticker.Next(calmRouteCheck)
		} else {
			ticker.Next(routeCheck)
		}
	}
}

// allUp reports whether no other broker is missing.
func (b *Backbone) allUp() bool {
	return !slices.ContainsFunc(b.roster().others, func(n uint8) bool { return b.epochs[n].Load() == 0 })
}

// inRow counts how often in a row the same is found.
type inRow struct {
	name  string
	times int
}

// found returns the count with this time: 0 if nothing was found, which is "".
func (r *inRow) found(name string) int {
	if name != r.name {
		*r = inRow{name: name}
	}
	if name != "" {
		r.times++
	}
	return r.times
}

// updateRoutes has the server dial brokers that have moved at their new addresses, and stop dialing the addresses
// that brokers have left. It would never give up, and a stranger may have such an address by now. If another broker
// has it, the routes to it stay.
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

// deadRoutes are the classes' registered routes that have no socket any more.
func (e *embedded) deadRoutes() (dead []*server.RouteInfo) {
	routes, err := e.Routez(nil)
	if err != nil {
		return nil // It never fails.
	}
	for _, r := range routes.Routes {
		// The default account's carry nothing, and who asks to join never comes back by that name.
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
