package backbone

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/network"
)

// routeUser is the user name for all routes (lanes between the embedded servers). The password is
// derived from the cluster's secret.
const routeUser = "mirrormq"

// The server's pings reveal a route that a partition has left hanging. Their interval is pingEveryPerPeer
// for each peer, so that their cost does not grow with the cluster, but at least routePingEvery. Only
// the return of a peer can wait for pings: hellos reveal its loss.
const (
	routePingEvery   = 1500 * time.Millisecond
	pingEveryPerPeer = 250 * time.Millisecond
)

// routePings returns the interval of the pings, and how many may stay unanswered.
func routePings(peers int, grace time.Duration) (every time.Duration, unanswered int) {
	every = max(routePingEvery, time.Duration(peers)*pingEveryPerPeer)
	return every, int((grace + every - 1) / every)
}

// routeGrace returns how long a route may be silent. A route must outlast the silence that a busy machine
// is allowed. Otherwise the server closes the routes to a peer that still counts as up, and their redials
// add to the load.
func (c Config) routeGrace() time.Duration { return busySilenceFactor * c.Silence }

// routeHandshakeTime limits a TLS handshake. The server neither stops nor reloads its options during one.
const routeHandshakeTime = 3 * time.Second

// startServer starts the embedded server, behind a relay if it needs one, and waits until it listens.
func startServer(c Config, logger *serverLogger) (*embedded, error) {
	secure, err := c.routeTLS()
	if err != nil {
		return nil, err
	}
	// Check the address first. If the address is already in use, the server reports that only in its
	// log, and only after it has started.
	listener, err := listenForRoutes(c.Listen)
	if err != nil {
		return nil, err
	}
	e := &embedded{allowsPlain: c.allowsPlain()}
	switch {
	case e.allowsPlain:
		e.relay = &relay{listener: listener, secure: secure}
		secure = nil
	case network.IsIPv4Wildcard(c.Listen):
		e.relay = &relay{listener: listener}
	default:
		_ = listener.Close()
	}
	if e.relay != nil {
		c.Listen, logger.callerOf = "127.0.0.1:0", e.relay.callerOf
	}
	if err := e.start(c, secure, logger); err != nil {
		e.stop()
		return nil, err
	}
	e.address = e.ClusterAddr().String()
	if e.relay != nil {
		e.relay.start(e.address, logger)
		e.address = listener.Addr().String()
	}
	return e, nil
}

// start starts the NATS server, and waits until it listens.
func (e *embedded) start(c Config, secure *tls.Config, logger *serverLogger) (err error) {
	if e.options, err = serverOptions(c); err != nil {
		return err
	}
	e.options.Cluster.TLSConfig, e.options.Cluster.TLSTimeout = secure, routeHandshakeTime.Seconds()
	if e.Server, err = server.NewServer(e.options); err != nil {
		return fmt.Errorf("backbone: embedded server: %w", err)
	}
	e.SetLoggerV2(logger, false, false, false)
	e.Start()
	for deadline := time.Now().Add(10 * time.Second); !e.ReadyForConnections(50 * time.Millisecond); {
		select {
		case text := <-logger.fatal:
			return fmt.Errorf("backbone: embedded server: %s", text)
		default:
		}
		if time.Now().After(deadline) {
			return errors.New("backbone: embedded server is not ready after 10 s")
		}
	}
	return nil
}

// serverOptions returns the embedded server's options: routes to all peers, and one account per
// class. Each of these accounts has dedicated route connections.
func serverOptions(c Config) (*server.Options, error) {
	host, portText, err := net.SplitHostPort(c.Listen)
	if err != nil {
		return nil, fmt.Errorf("%w: listen address: %v", errConfig, err)
	}
	port, err := strconv.Atoi(portText)
	if err != nil {
		return nil, fmt.Errorf("%w: listen port: %v", errConfig, err)
	}
	if port == 0 {
		port = server.RANDOM_PORT
	}
	grace := c.routeGrace()
	pingEvery, unanswered := routePings(len(c.Peers)-1, grace)
	options := &server.Options{
		ServerName: c.Name,
		// This broker's clients connect in-process, but the listener is still needed: with DontListen
		// the routes never start.
		Host: "127.0.0.1", Port: server.RANDOM_PORT,
		NoSigs: true, NoSystemAccount: true,
		AuthTimeout: handshakeTime.Seconds(), // With the default of 2 s, a pause of the machine would fail the broker's start.
		MaxPayload:  int32(c.MaxPayload),
		// The server closes a client connection that has more than MaxPending bytes pending, and stalls
		// publishers at three quarters of that limit. Config.Transit keeps traffic far below the limit.
		MaxPending: 4*maxBrokers*int64(c.Transit+c.MaxPayload) + 64*mebibyte,
		Cluster: server.ClusterOpts{
			Name: c.Cluster, Host: host, Port: port, NoAdvertise: true,
			// Gossip would add routes that bypass the operator's addresses. To prevent that, all servers
			// advertise the same address. Each server treats that address as its own, and does not dial it.
			Advertise: "127.0.0.1:1",
			// Each pair of servers has one pooled connection for the default account, which carries
			// no traffic. In addition, each class has a connection of its own.
			PoolSize:     1,
			PingInterval: pingEvery, MaxPingsOut: unanswered,
			AuthTimeout:   grace.Seconds(),
			WriteDeadline: c.Silence, WriteTimeout: server.WriteTimeoutPolicyClose,
			Compression: c.compression(),
		},
	}
	for class := range Class(classes) {
		account := server.NewAccount(class.String())
		options.Accounts = append(options.Accounts, account)
		options.Users = append(options.Users, &server.User{
			Username: class.String(), Password: rand.Text(), Account: account,
		})
		options.Cluster.PinnedAccounts = append(options.Cluster.PinnedAccounts, class.String())
	}
	if c.TLS == nil || c.Secret != "" {
		login := routeLogin{password: routePassword(c.Cluster, c.Secret), cluster: c.Cluster, next: c.NextSecret, transition: c.Transition}
		options.Cluster.Username, options.Cluster.Password = routeUser, login.password
		options.CustomRouterAuthentication = &login // This must be a pointer, because a reload compares the old and new options: see updateRoutes.
	}
	for name, address := range c.Peers {
		if name != c.Name {
			options.Routes = withRoute(options.Routes, &options.Cluster, address)
		}
	}
	// Sort the accounts now, or a reload (updateRoutes) would sort them while other goroutines read them.
	base.Sort(options.Accounts, func(a, b *server.Account) int { return strings.Compare(a.Name, b.Name) })
	base.Sort(options.Users, func(a, b *server.User) int { return strings.Compare(a.Username, b.Username) })
	return options, nil
}

// withRoute adds a route for the given address, and keeps the routes in the server's sort order.
func withRoute(routes []*url.URL, cluster *server.ClusterOpts, address string) []*url.URL {
	route := &url.URL{Scheme: "nats-route", Host: address}
	if cluster.Username != "" {
		route.User = url.UserPassword(cluster.Username, cluster.Password)
	}
	routes = append(routes, route)
	base.Sort(routes, func(a, b *url.URL) int { return strings.Compare(a.String(), b.String()) })
	return routes
}

// routePassword derives the password from the secret, so the secret itself is never sent.
func routePassword(cluster, secret string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte("mirrormq route " + cluster))
	return hex.EncodeToString(mac.Sum(nil))
}

// routeLogin admits brokers that know the current or the next secret.
type routeLogin struct {
	password, cluster string
	next              func() string // may be nil
	transition        *Transition
}

// Check implements server.Authentication. A probe names its Stage in the field for a client's version.
func (l routeLogin) Check(c server.ClientAuthentication) bool {
	if !l.admits(c.GetOpts()) {
		return false
	}
	if c.GetTLSConnectionState() != nil {
		l.transition.Advance(Stage(c.GetOpts().Version))
	}
	return true
}

func (l routeLogin) admits(given *server.ClientOpts) bool {
	is := func(password string) bool { return hmac.Equal([]byte(given.Password), []byte(password)) }
	if given.Username != routeUser {
		return false
	}
	if is(l.password) {
		return true
	}
	if l.next == nil {
		return false
	}
	secret := l.next()
	return secret != "" && is(routePassword(l.cluster, secret))
}
