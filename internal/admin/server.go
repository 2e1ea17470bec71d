package admin

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/mirrormq/mirrormq/internal/localaccess"
	webpage "github.com/mirrormq/mirrormq/internal/page"
)

// DefaultSampleInterval is the time between two samples for rates, the same
// as RabbitMQ's.
const DefaultSampleInterval = 5 * time.Second

// Config is what a Server needs.
type Config struct {
	Source        Source        // required
	Authenticator Authenticator // required
	// Metrics is where the broker's rooms count; required, since they begin to
	// count before there is a Server.
	Metrics *Metrics
	// Version is MirrorMQ's own, shown in the overview.
	Version string
	// SampleInterval is the time between two samples of the counters that
	// rates are computed from; 0 is DefaultSampleInterval.
	SampleInterval time.Duration
	// OpenMetrics serves /metrics without authentication. The queues' names
	// are in it, so that is for closed networks.
	OpenMetrics bool
	// Token lets those of this machine who have it do everything, without a user; "" nobody.
	Token string
	// Prove shows commands that this is the broker, before they send the Token; nil for no proof.
	Prove http.HandlerFunc
	// MaxSockets bounds the connections; 0 is DefaultMaxSockets.
	MaxSockets int
	Logger     *slog.Logger // nil: discarded
}

func (c *Config) setDefaults() {
	if c.SampleInterval <= 0 {
		c.SampleInterval = DefaultSampleInterval
	}
	if c.MaxSockets <= 0 {
		c.MaxSockets = DefaultMaxSockets
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
}

// Server is the HTTP side of one broker.
type Server struct {
	config  Config
	rates   *rates
	http    *http.Server
	open    []*http.Server // without a login
	places  places
	sockets sockets
	streams streams
	asked   *router       // what other brokers ask for
	self    func() string // the broker's name
	others  others

	cancel context.CancelFunc
	done   sync.WaitGroup
}

// New makes a Server and attaches its Source to the metrics. It serves nothing
// until Start, but its Handler can be used at once.
func New(c Config) *Server {
	c.setDefaults()
	s := &Server{config: c, rates: newRates(c.Source, c.SampleInterval), places: newPlaces(), sockets: sockets{most: c.MaxSockets}}
	s.self = sync.OnceValue(func() string { return c.Source.Node().Name }) // A whole Node takes time, and lists name it often.
	s.asked = newRouter(s.routes(false))
	c.Metrics.attach(c.Source, c.Version)
	s.http = s.newHTTP(s.Handler())
	s.http.RegisterOnShutdown(s.streams.stop)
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
		ErrorLog:          slog.NewLogLogger(s.config.Logger.Handler(), slog.LevelDebug),
	}
}

// Handler serves everything: /healthz and /readyz to anybody, the rest to those
// who are authenticated.
func (s *Server) Handler() http.Handler {
	metrics := http.Handler(promhttp.HandlerFor(s.config.Metrics.registry, promhttp.HandlerOpts{
		ErrorHandling: promhttp.ContinueOnError, // One bad series must not hide the rest.
		ErrorLog:      slog.NewLogLogger(s.config.Logger.Handler(), slog.LevelWarn),
	}))
	metrics = s.places.reads.bounded(metrics)
	if !s.config.OpenMetrics {
		metrics = s.authenticated(metrics)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", probe(s.config.Source.Healthy))
	mux.HandleFunc("GET /readyz", probe(s.config.Source.Ready))
	mux.Handle("GET /metrics", metrics)
	if s.config.Prove != nil {
		mux.Handle("GET "+localaccess.ProofPath, s.config.Prove)
	}
	router := newRouter(s.routes(true))
	api, login := ownOrigin(s.authenticated(router)), ownOrigin(http.HandlerFunc(s.login))
	mux.Handle("GET /{$}", s.authenticated(http.HandlerFunc(index)))
	files := webpage.Handler(mux)
	// The mux would redirect paths that it finds unclean, such as that of a
	// queue named "..": the API's router reads them as they came.
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		switch {
		case isLogin(r):
			login.ServeHTTP(w, r)
		case isAPI(r) && r.Method == http.MethodOptions:
			router.options(w, r)
		case isAPI(r):
			api.ServeHTTP(w, r)
		case r.URL.Path == "/" && !strings.Contains(r.Header.Get("Accept"), "text/html"): // It is no browser.
			mux.ServeHTTP(w, r)
		default:
			files.ServeHTTP(w, r)
		}
	})
}

// Start serves on the listeners, which the Server then owns, and samples
// for rates until Close. It returns at once.
func (s *Server) Start(listeners ...net.Listener) {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	for _, l := range listeners {
		s.serve(s.http, l)
	}
	s.done.Go(func() { s.rates.run(ctx) })
}

// StartOpen serves what anybody may read on a listener, until Close. It returns at once. REQUIRES: Close is not called yet.
func (s *Server) StartOpen(l net.Listener, handler http.Handler) {
	server := s.newHTTP(s.places.reads.bounded(handler))
	s.open = append(s.open, server)
	s.serve(server, l)
}

func (s *Server) serve(server *http.Server, l net.Listener) {
	s.done.Go(func() {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			s.config.Logger.Error("http server stopped", "error", err)
		}
	})
}

// Close stops accepting, waits for requests under way until ctx ends, and then
// cuts them off. It is idempotent and waits for the Server's goroutines.
func (s *Server) Close(ctx context.Context) error {
	var err error
	for _, server := range append(s.open, s.http) {
		failed := server.Shutdown(ctx)
		if failed != nil {
			_ = server.Close() // Only closes what Shutdown waited for in vain.
		}
		err = errors.Join(err, failed)
	}
	if s.cancel != nil {
		s.cancel()
	}
	s.done.Wait()
	return err
}

// probe answers 200 and "ok", or 503 and why not.
func probe(check func() error) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Cache-Control", "no-cache")
		if err := check(); err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = w.Write([]byte(err.Error() + "\n"))
			return
		}
		_, _ = w.Write([]byte("ok\n"))
	}
}

// index is what a command finds at the root, where browsers get the page.
func index(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write([]byte(`MirrorMQ

/healthz       is the broker working
/readyz        can it serve clients
/metrics       Prometheus metrics
/api/overview  management API (see also /api/queues, /api/connections, /api/nodes)
/api/cluster   brokers, groups, mirrors and changes of leaders
`))
}
