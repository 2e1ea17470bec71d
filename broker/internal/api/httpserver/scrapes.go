package httpserver

import (
	"errors"
	"net/http"

	"github.com/mirrormq/mirrormq/broker/internal/api/metrics"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// ownMetricsPath is where the metrics port serves the metrics under MirrorMQ's names. A path of its own keeps a
// Prometheus that scrapes /metrics on both ports from counting them twice.
const ownMetricsPath = "/metrics/mirrormq"

// metricsPort returns the handler for the listeners of ServeMetrics.
func (s *Server) metricsPort() http.Handler {
	c := &s.config
	own, guard := c.Metrics.Handler, s.namesForMonitors
	mux := http.NewServeMux()
	if c.MetricsNeedLogin {
		mux.HandleFunc("GET "+ownMetricsPath, s.ownMetrics)
	} else {
		mux.HandleFunc("GET "+ownMetricsPath, func(w http.ResponseWriter, r *http.Request) { own(s.logger, nil).ServeHTTP(w, r) })
		guard = func(handlerFor func(metrics.Audience) http.Handler) http.Handler { return handlerFor(nil) }
	}
	mux.Handle("/", metrics.RabbitMQHandler(metrics.RabbitMQConfig{
		Source: c.Source, Version: c.Version, PerObject: c.PerObjectMetrics, Derive: s.queueAPI.addDerived, Guard: guard,
	}))
	return s.limiters.reads.limitHTTP(mux)
}

// ownMetrics serves the metrics under MirrorMQ's names, with the names that the client may see. A login that can't be
// checked counts as none, because the other metrics matter most during such an outage.
func (s *Server) ownMetrics(w http.ResponseWriter, r *http.Request) {
	audience := metrics.Audience(metrics.Anonymous)
	switch id, err := s.identify(r); {
	case err == nil:
		audience = viewerOf(s.withViewer(r, id)).audience()
	case errors.Is(err, errNoCredentials):
		s.anonymousScrape.Do(func() {
			s.logger.Info("a scrape without a login gets no series of single queues, links and readers: "+
				"give it a user with the tag monitoring, or scrape "+ownMetricsPath+" on the port of --prometheus", "remote", r.RemoteAddr)
		})
	case !errors.Is(err, apitypes.ErrNotReady) && !errors.Is(err, login.ErrUnavailable):
		user, _, _ := r.BasicAuth()
		s.refuseLogin(w, r, user, err)
		return
	}
	s.config.Metrics.Handler(s.logger, audience).ServeHTTP(w, r)
}

// namesForMonitors is a metrics.RabbitMQConfig.Guard. It demands the right to monitor, because the series have the
// addresses of all clients.
func (s *Server) namesForMonitors(handlerFor func(metrics.Audience) http.Handler) http.Handler {
	return s.authenticated(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if v := viewerOf(r); v.has(monitoring) {
			handlerFor(v.audience()).ServeHTTP(w, r)
		} else {
			refuse(w, refusals[monitoring])
		}
	}))
}

// audience returns the vhosts whose objects the API would show to the viewer.
func (v *viewer) audience() metrics.Audience {
	switch {
	case v.has(administrating):
		return nil
	case v.has(managing):
		return v.cachedMayAccess()
	}
	return metrics.Anonymous
}
