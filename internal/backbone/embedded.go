package backbone

import (
	"context"
	"crypto/rand"
	"net/url"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// embeddedCarrier is the carrier that runs a NATS server in this process.
type embeddedCarrier struct{}

func (embeddedCarrier) start(b *Backbone) error           { return b.startEmbedded(b.config.Listen) }
func (embeddedCarrier) connect(c *conn) (natsConn, error) { return newLocal(c) }

func (embeddedCarrier) ask(ctx context.Context, c Config, addresses []string, request []byte) ([]byte, error) {
	return askRoutes(ctx, askSubject(c.Cluster), addresses, request, func(address string) (askingRoute, error) {
		return openRoute(ctx, c, address)
	})
}

func (embeddedCarrier) openInbox(b *Backbone, subject string) (inbox, error) {
	e := embeddedOf(b)
	user := e.users[Beats]
	return openNATSInbox(&b.config, "", subject, nats.InProcessServer(e.Server), nats.UserInfo(user.Username, user.Password))
}

// embedded is the NATS server in this process, with the NATS users for this broker's own connections.
type embedded struct {
	*server.Server
	users       []*server.User    // by Class
	dialed      map[string]string // the addresses that the server keeps dialing, by broker name
	options     *server.Options   // current options
	atStart     *roster           // the brokers that were known when the server started
	address     string            // where the other brokers connect
	relay       *relay            // nil if the server itself listens there
	allowsPlain bool              // the server talks plain text although it has a secret
}

// embeddedOf returns the current server, or nil with another carrier.
//
// No field or method of Backbone may name the server's type. Otherwise every package that can reach a
// Backbone compiles the server's generic types once more, which takes a second each time.
func embeddedOf(b *Backbone) *embedded {
	e, _ := b.running.Load().(*embedded)
	return e
}

// startEmbedded starts a server that dials all current peers. Brokers that join later dial this server.
func (b *Backbone) startEmbedded(listen string) error {
	config, r := b.config, b.roster()
	config.Listen, config.Peers = listen, r.peers()
	logger := newServerLogger(config.Logger, b.routeLost)
	logger.dialedPlain = config.OnStranger
	e, err := startServer(config, logger)
	if err != nil {
		return err
	}
	e.dialed, e.atStart = config.Peers, r
	for class := range Class(classes) {
		i := slices.IndexFunc(e.options.Users, func(u *server.User) bool { return u.Username == class.String() })
		e.users = append(e.users, e.options.Users[i])
	}
	b.running.Store(e)
	e.logProtection(config)
	return nil
}

// stop ends all connections, and waits until the address is free.
func (e *embedded) stop() {
	if e.relay != nil {
		e.relay.close()
	}
	if e.Server != nil {
		e.Shutdown()
		e.WaitForShutdown()
	}
}

// updateRoutes makes the server dial the brokers' new addresses and stop dialing their old ones.
// Otherwise the server would dial an old address forever, even after that address has been assigned to
// an unrelated host. The route to an old address is kept if another broker now uses the address.
func (e *embedded) updateRoutes(self string, r *roster) error {
	routes := slices.Clone(e.options.Routes)
	for name, before := range e.dialed {
		n, stays := r.numbers[name]
		now := r.addresses[n]
		if name == self || (stays && now == before) {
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
	return e.setRoutes(routes)
}

// redial makes the server dial a broker again. When the server reloads its options, it dials only new
// URLs, so redial adds a random fragment to the URL. Connections through the old URL are closed.
func (e *embedded) redial(name string) error {
	routes := slices.Clone(e.options.Routes)
	for i, old := range routes {
		if old.Host == e.dialed[name] {
			renewed := *old
			renewed.Fragment = rand.Text()
			routes[i] = &renewed
		}
	}
	return e.setRoutes(routes)
}

// setRoutes reloads the server's options with other routes.
func (e *embedded) setRoutes(routes []*url.URL) error {
	next := *e.options
	next.Routes = routes
	e.options = &next
	return e.ReloadOptions(&next)
}

// updatePings adapts the server's pings to the number of peers.
func (e *embedded) updatePings(peers int, grace time.Duration) error {
	every, unanswered := routePings(peers, grace)
	if every == e.options.Cluster.PingInterval {
		return nil
	}
	next := *e.options
	next.Cluster.PingInterval, next.Cluster.MaxPingsOut = every, unanswered
	e.options = &next
	return e.ReloadOptions(&next)
}

// hasRoutes reports whether the server has a route to the named broker for each traffic class.
func (e *embedded) hasRoutes(name string) bool { return e.routesTo(name) == classes }

// routesTo counts the server's routes to the named broker that carry a traffic class.
func (e *embedded) routesTo(name string) int {
	routes, err := e.Routez(nil)
	if err != nil {
		return classes // The call never fails.
	}
	found := 0
	for _, r := range routes.Routes {
		if r.RemoteName == name && r.Account != "" {
			found++
		}
	}
	return found
}
