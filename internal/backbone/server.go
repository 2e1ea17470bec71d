package backbone

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// routeUser is the user of all routes; the password derives from the secret.
const routeUser = "mirrormq"

// startServer starts the embedded server and waits until it listens. The returned
// options have the users' passwords.
func startServer(c Config, logger *serverLogger) (*server.Server, *server.Options, error) {
	options, err := serverOptions(c)
	if err != nil {
		return nil, nil, err
	}
	// The server reports a taken address only in its log, after the fact.
	if err := tryListening(c.Listen); err != nil {
		return nil, nil, err
	}
	s, err := server.NewServer(options)
	if err != nil {
		return nil, nil, fmt.Errorf("backbone: embedded server: %w", err)
	}
	s.SetLoggerV2(logger, true, false, false) // Debugf tells of dials.
	s.Start()
	for deadline := time.Now().Add(10 * time.Second); !s.ReadyForConnections(50 * time.Millisecond); {
		select {
		case text := <-logger.fatal:
			err = fmt.Errorf("backbone: embedded server: %s", text)
		default:
			if time.Now().After(deadline) {
				err = fmt.Errorf("backbone: embedded server is not ready after 10 s")
			}
		}
		if err != nil {
			s.Shutdown()
			s.WaitForShutdown()
			return nil, nil, err
		}
	}
	return s, options, nil
}

// tryListening says why an address can't be listened on.
func tryListening(address string) error {
	l, err := net.Listen("tcp", address)
	if err == nil {
		err = l.Close()
	}
	if err != nil {
		return fmt.Errorf("backbone: listen for routes: %w", err)
	}
	return nil
}

// serverOptions are the embedded server's: routes to all peers, and for each class an
// account whose route connections it has for itself.
func serverOptions(c Config) (*server.Options, error) {
	host, portText, err := net.SplitHostPort(c.Listen)
	if err != nil {
		return nil, fmt.Errorf("%w: listen address: %v", ErrConfig, err)
	}
	port, err := strconv.Atoi(portText)
	if err != nil {
		return nil, fmt.Errorf("%w: listen port: %v", ErrConfig, err)
	}
	if port == 0 {
		port = server.RANDOM_PORT
	}
	options := &server.Options{
		ServerName: c.Name,
		// This broker's clients connect in-process. The listener is needed all the same:
		// with DontListen the routes never start.
		Host: "127.0.0.1", Port: server.RANDOM_PORT,
		NoSigs: true, NoSystemAccount: true,
		MaxPayload: int32(c.MaxPayload),
		// Where more waits than that, a client connection is closed; at three
		// quarters of it, a publisher is stalled. Transit keeps traffic far below.
		MaxPending: 4*maxBrokers*int64(c.Transit+c.MaxPayload) + 64*mebibyte,
		Cluster: server.ClusterOpts{
			Name: c.Cluster, Host: host, Port: port, NoAdvertise: true,
			// Gossip would make further routes, past the addresses that the
			// operator chose. All servers advertise the same place, which
			// each of them takes for itself and so does not dial.
			Advertise: "127.0.0.1:1",
			// One pooled connection for the default account, which carries
			// nothing, and one for each class.
			PoolSize:     1,
			PingInterval: 1500 * time.Millisecond, MaxPingsOut: 1,
			WriteDeadline: time.Second, WriteTimeout: server.WriteTimeoutPolicyClose,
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
	if c.TLS != nil {
		options.Cluster.TLSConfig, options.Cluster.TLSTimeout = c.TLS.Link(), 2
	}
	if c.TLS == nil || c.Secret != "" {
		login := routeLogin{password: routePassword(c.Cluster, c.Secret), cluster: c.Cluster, next: c.NextSecret}
		options.Cluster.Username, options.Cluster.Password = routeUser, login.password
		options.CustomRouterAuthentication = &login // Options are compared when they change: see updateRoutes.
	}
	for name, address := range c.Peers {
		if name != c.Name {
			options.Routes = withRoute(options.Routes, &options.Cluster, address)
		}
	}
	// The server sorts them when options change (updateRoutes), while others read them.
	slices.SortFunc(options.Accounts, func(a, b *server.Account) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(options.Users, func(a, b *server.User) int { return strings.Compare(a.Username, b.Username) })
	return options, nil
}

// withRoute adds the route to an address, and keeps the routes in the order into which the server sorts them.
func withRoute(routes []*url.URL, cluster *server.ClusterOpts, address string) []*url.URL {
	route := &url.URL{Scheme: "nats-route", Host: address}
	if cluster.Username != "" {
		route.User = url.UserPassword(cluster.Username, cluster.Password)
	}
	routes = append(routes, route)
	slices.SortFunc(routes, func(a, b *url.URL) int { return strings.Compare(a.String(), b.String()) })
	return routes
}

// routePassword is derived from the secret, which therefore never travels itself.
func routePassword(cluster, secret string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte("mirrormq route " + cluster))
	return hex.EncodeToString(mac.Sum(nil))
}

// routeLogin lets brokers in that know the secret, or the next one.
type routeLogin struct {
	password, cluster string
	next              func() string // may be nil
}

// Check implements server.Authentication.
func (l routeLogin) Check(c server.ClientAuthentication) bool {
	given := c.GetOpts()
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

// serverLogger passes on the embedded server's log lines. Most of them repeat what the
// backbone logs itself, so their level is debug. The line about a closed route is also
// the only way to learn of it.
type serverLogger struct {
	logger    *slog.Logger
	routeLost func()
	fatal     chan string
	dials     *dials

	mu struct {
		sync.Mutex
		reason string // the last one that was told
		told   time.Time
	}
}

func newServerLogger(logger *slog.Logger, routeLost func()) *serverLogger {
	return &serverLogger{logger: logger.With("from", "nats-server"), routeLost: routeLost, fatal: make(chan string, 1), dials: newDials(logger)}
}

func (l *serverLogger) Noticef(format string, args ...any) {
	l.watch(fmt.Sprintf(format, args...))
}

func (l *serverLogger) Warnf(format string, args ...any) {
	l.watch(fmt.Sprintf(format, args...))
}

func (l *serverLogger) Errorf(format string, args ...any) {
	l.dials.watch(format, args)
	text := fmt.Sprintf(format, args...)
	if strings.Contains(text, "authentication error") || strings.Contains(text, "TLS") {
		l.refused(text)
	}
	l.watch(text)
}

// refused tells of a broker that can't log in, at one of the two ends. It tries again several
// times a second: the same reason is told every ten seconds.
func (l *serverLogger) refused(text string) {
	reason := text[strings.LastIndex(text, " - ")+1:] // Behind address and connection.
	l.mu.Lock()
	defer l.mu.Unlock()
	if reason == l.mu.reason && time.Since(l.mu.told) < 10*time.Second {
		return
	}
	l.mu.reason, l.mu.told = reason, time.Now()
	l.logger.Warn(text)
}

func (l *serverLogger) watch(text string) {
	if strings.Contains(text, "Router connection closed") {
		l.routeLost()
	}
	l.logger.Debug(text)
}

func (l *serverLogger) Fatalf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	l.logger.Error(text)
	select {
	case l.fatal <- text:
	default:
	}
}

// Debugf gets a few lines a second, and more only while there are no routes.
func (l *serverLogger) Debugf(format string, args ...any) { l.dials.watch(format, args) }
func (l *serverLogger) Tracef(string, ...any)             {}
