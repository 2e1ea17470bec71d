package httpserver

import (
	"net/http"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// This file has the paths that RabbitMQ serves without a login, and that health checks therefore ask for.

func isRead(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// isHelpPage reports whether a request asks for RabbitMQ's page about its API, or about its command line.
func isHelpPage(r *http.Request) bool {
	switch r.URL.Path {
	case "/api", "/api/", "/api/index.html", "/cli", "/cli/", "/cli/index.html":
		return isRead(r)
	}
	return false
}

// openProbe returns the handler for a request that has no login and needs none, or nil. With a login, the router
// answers instead. That matters for the cluster's size: alerts for earlier releases expect healthHandlers.checkSize,
// which fails while a member is down.
func (s *Server) openProbe(r *http.Request) handler {
	if !isRead(r) || r.Header.Get("Authorization") != "" {
		return nil
	}
	switch r.URL.Path {
	case apitypes.StartupProbePath:
		if s.config.Started != nil && len(r.Cookies()) == 0 { // A cookie may be a session of the page.
			return s.answerStartupProbe
		}
	case apiPrefix + "health/checks/is-in-service", apiPrefix + "health/checks/ready-to-serve-clients":
		return func(w http.ResponseWriter, _ *http.Request, _ []string) { writeCheck(w, s.healthAPI.checkReady(nil)) }
	case apiPrefix + "health/checks/below-node-connection-limit":
		return func(w http.ResponseWriter, _ *http.Request, _ []string) {
			writeCheck(w, s.healthAPI.checkConnections(nil))
		}
	case apiPrefix + "version":
		return s.nodeAPI.version
	}
	return nil
}

// answerStartupProbe passes when /startedz does. RabbitMQ counts the members,
// running or not, because its nodes serve clients before they have found each other. Our brokers never do that.
func (s *Server) answerStartupProbe(w http.ResponseWriter, _ *http.Request, _ []string) {
	if err := s.config.Started(); err != nil {
		writeCheck(w, failed(err.Error(), "kind", apitypes.KindOf(err)))
		return
	}
	writeCheck(w, nil)
}
