package httpserver

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	xrate "golang.org/x/time/rate"

	"github.com/mirrormq/mirrormq/broker/internal/api/metrics"
	webpage "github.com/mirrormq/mirrormq/broker/internal/api/page"
	"github.com/mirrormq/mirrormq/broker/internal/api/sampling"
	"github.com/mirrormq/mirrormq/broker/internal/api/websession"
	"github.com/mirrormq/mirrormq/broker/internal/node/balance"
	"github.com/mirrormq/mirrormq/internal/host/localaccess"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
)

// Config configures a Server.
type Config struct {
	Source        Source             // required
	Authenticator Authenticator      // required
	Control       Control            // required
	ClusterAdmin  ClusterAdmin       // required
	Messages      Messages           // required
	DryRuns       DryRuns            // required
	Offsets       Offsets            // required
	Clock         *clustertime.Clock // may be nil
	// Jobs is required. It is called only after Authenticator.Opened has returned nil.
	Jobs func() Jobs
	// Metrics is required. The caller creates it, because other components start counting before the
	// Server exists.
	Metrics *metrics.Registry
	// PerObjectMetrics is metrics.RabbitMQConfig.PerObject, for the listeners of ServeMetrics.
	PerObjectMetrics bool
	// MetricsNeedLogin makes those listeners ask for a login before they serve names, as the HTTP port does.
	MetricsNeedLogin bool
	// Version is MirrorMQ's version, shown in the overview.
	Version string
	// SampleInterval is the time between two samples of the counters that
	// rates are computed from. 0 means sampling.DefaultInterval.
	SampleInterval time.Duration
	// Token is a secret that gives administrator rights to a client on this machine. Such a client
	// needs no user account. "" disables the token.
	Token string
	// Prove is the handler through which the command-line tool verifies the broker's identity, before
	// the tool sends the Token. It may be nil.
	Prove http.HandlerFunc
	// PathPrefix, such as "/mq", is a second root of all paths. "" means none.
	PathPrefix string
	// SessionTime is how long a session of the page lasts. 0 means 8 hours.
	SessionTime time.Duration
	// HSTS is the value of the header Strict-Transport-Security. "" means no header.
	HSTS string
	// CORS opens the API to the pages of other origins.
	CORS CORS
	// Ports holds the ports of the broker's listeners, by scheme.
	Ports map[string]int
	// DefaultQueueType is the default queue type of vhosts that set none. "" means classic.
	DefaultQueueType string
	// Load measures this broker's load for another broker. It may be nil.
	Load func(context.Context) balance.Report
	// Started answers the startup probes. Default: no such paths.
	Started func() error
	// StandsBy reports whether the broker runs as a standby. It may be nil.
	StandsBy func() bool
	// MaxSockets limits the number of connections. 0 means defaultMaxSockets.
	MaxSockets int
	Logger     *slog.Logger // nil discards the log
}

func (c *Config) setDefaults() {
	if c.MaxSockets <= 0 {
		c.MaxSockets = defaultMaxSockets
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
}

// Server is the HTTP side of one broker. It knows the routes, the logins and the rights.
type Server struct {
	*local
	handlers
	config   Config
	peers    *peers
	sessions *websession.Sessions
	http     *http.Server
	open     *http.Server // serves the metrics port
	sockets  sockets
	asked    *router // serves requests from other brokers
	// signInLines limits the log lines about failed sign-ins, which anybody can cause.
	signInLines xrate.Sometimes
	// anonymousScrape logs the first scrape without a login.
	anonymousScrape sync.Once

	done sync.WaitGroup
}

// New makes a Server and attaches its Source to the metrics. The Server serves nothing until Start
// is called, but its Handler can be used at once.
func New(c Config) *Server {
	c.setDefaults()
	s := &Server{
		local: newLocal(&c), config: c, sockets: sockets{most: c.MaxSockets},
		signInLines: xrate.Sometimes{First: 20, Interval: time.Second},
	}
	s.peers = &peers{local: s.local, source: c.Source}
	s.handlers = newHandlers(&c, s.local, s.peers)
	s.sampler = sampling.New(sampling.Config{Source: c.Source, AskReports: s.summaryAPI.askReports, Interval: c.SampleInterval})
	s.sessions = s.newSessions()
	s.asked = newRouter(func() []route {
		return append(s.routes(false),
			route{reportPath, administrating, onGet(s.summaryAPI.clientReport)},
			route{excessPath, managing, onPost(s.dryRunAPI.tellExcess)},
			route{headsPath, managing, onPost(s.queueAPI.tellHeads)})
	})
	c.Metrics.Attach(c.Source, c.Version)
	s.http = s.newHTTP(s.Handler())
	s.open = s.newHTTP(s.metricsPort())
	s.http.RegisterOnShutdown(s.backupAPI.streams.stop)
	return s
}

func (s *Server) newHTTP(handler http.Handler) *http.Server {
	return &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout:       time.Minute,
		WriteTimeout:      time.Minute,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    64 << 10,
		ConnState:         s.sockets.changed,
		ErrorLog:          slog.NewLogLogger(s.logger.Handler(), slog.LevelDebug),
	}
}

// Handler returns the handler for all paths. The API requires authentication; the index, /healthz, /readyz,
// /ports, /metrics, the paths of probes.go, the steps of a sign-in and /cli/rabbitmqadmin do not. Without a login,
// none of them names a vhost, a queue, a link, a user or a client.
func (s *Server) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", probe(s.config.Source.Healthy))
	mux.HandleFunc("GET /readyz", s.readiness)
	if s.config.Started != nil {
		mux.HandleFunc("GET /startedz", probe(s.config.Started))
	}
	mux.Handle("GET /metrics", s.limiters.reads.limitHTTP(http.HandlerFunc(s.ownMetrics)))
	mux.HandleFunc("GET /ports", s.ports)
	mux.Handle("GET "+waysPath, s.opened(loginWays))
	mux.Handle("GET "+signInPath, s.opened(s.startSignIn))
	mux.Handle("GET "+websession.CallbackPath, s.opened(s.finishSignIn))
	mux.HandleFunc("GET /cli/rabbitmqadmin", serveScript)
	if s.config.Prove != nil {
		mux.Handle("GET "+localaccess.ProofPath, s.config.Prove)
	}
	router := newRouter(func() []route { return s.withScriptRoute(s.routes(true)) })
	api := s.config.CORS.protect(s.authenticated(s.nodeAPI.named(s.unlessOutOfTouch(router))))
	login := ownOrigin(http.HandlerFunc(s.login))
	mux.HandleFunc("GET /{$}", index)
	files := webpage.Handler(mux)
	// API requests bypass the mux, which would redirect unclean paths, such as the path of a queue
	// named "..".
	return alsoBelow(s.config.PathPrefix, mux, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if s.config.HSTS != "" {
			w.Header().Set("Strict-Transport-Security", s.config.HSTS)
		}
		if isAPI(r) && !isLogin(r) {
			s.config.CORS.addHeaders(w, r)
		}
		switch open := s.openProbe(r); {
		case isLogin(r):
			login.ServeHTTP(w, r)
		case open != nil:
			open(w, r, nil)
		case isHelpPage(r):
			index(w, r)
		case isAPI(r) && r.Method == http.MethodOptions:
			router.options(w, r, s.config.CORS)
		case isAPI(r):
			api.ServeHTTP(w, r)
		case r.URL.Path == "/" && !isBrowser(r):
			mux.ServeHTTP(w, r)
		default:
			files.ServeHTTP(w, r)
		}
	})
}

func isBrowser(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "text/html") }

// Start serves on the listeners and samples the counters for rates, until Close. The Server takes
// ownership of the listeners. Start returns at once.
func (s *Server) Start(listeners ...net.Listener) {
	for _, l := range listeners {
		s.Serve(l)
	}
	s.sampler.Start()
}

// Serve serves one more listener, until Close or until the listener is closed. It returns at once. REQUIRES: Close has
// not been called.
func (s *Server) Serve(l net.Listener) { s.serve(s.http, l) }

// ServeMetrics is like Serve, but serves only metrics: see metricsPort.
func (s *Server) ServeMetrics(l net.Listener) { s.serve(s.open, l) }

func (s *Server) serve(server *http.Server, l net.Listener) {
	s.done.Go(func() {
		switch err := server.Serve(l); {
		case errors.Is(err, net.ErrClosed): // Its plugin was disabled. Close the idle connections, which would keep the port usable.
			server.SetKeepAlivesEnabled(false)
			server.SetKeepAlivesEnabled(true)
		case !errors.Is(err, http.ErrServerClosed):
			s.logger.Error("http server stopped", "error", err)
		}
	})
}

// Close stops accepting connections and waits for the requests in flight. When ctx ends, it aborts the
// remaining requests. It also waits for the Server's goroutines. Close is idempotent.
func (s *Server) Close(ctx context.Context) error {
	var err error
	for _, server := range []*http.Server{s.open, s.http} {
		failed := server.Shutdown(ctx)
		if failed != nil {
			_ = server.Close() // Close the connections that Shutdown gave up on.
		}
		err = errors.Join(err, failed)
	}
	s.sampler.Stop()
	s.done.Wait()
	return err
}

// probe returns a handler that responds with 200 and "ok", or with 503 and the check's error.
func probe(check func() error) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Cache-Control", "no-cache")
		if err := check(); err != nil {
			w.Header().Set(apitypes.KindHeader, string(apitypes.KindOf(err)))
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = w.Write([]byte(err.Error() + "\n"))
			return
		}
		_, _ = w.Write([]byte("ok\n"))
	}
}

// readiness answers /readyz. With "?or=standby" a standby passes too, so that one probe serves a pod in both roles.
func (s *Server) readiness(w http.ResponseWriter, r *http.Request) {
	check := s.config.Source.Ready
	if r.URL.Query().Get("or") == "standby" && s.config.StandsBy != nil && s.config.StandsBy() {
		check = s.config.Source.Healthy
	}
	probe(check)(w, r)
}

// index serves a plain-text list of paths at the root, where browsers get the web page instead. It needs no
// login, because health checks ask for it.
func index(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write([]byte(`MirrorMQ

/healthz       is the broker working
/readyz        can it serve clients
/startedz      has it started, so that another broker may stop
/metrics       Prometheus metrics
/api/overview  management API (see also /api/queues, /api/connections, /api/nodes)
/api/cluster   brokers, groups, mirrors and changes of leaders
`))
}
