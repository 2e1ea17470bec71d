package httpserver

import (
	"net/http"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// isStartupProbe reports whether a request asks for the cluster's size without a login. With a login,
// healthHandlers.checkSize answers instead, because alerts for earlier releases expect a failure while a member is down.
func isStartupProbe(r *http.Request) bool {
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	return reads && r.URL.Path == apitypes.StartupProbePath && r.Header.Get("Authorization") == "" && len(r.Cookies()) == 0
}

// answerStartupProbe passes when /startedz does. RabbitMQ counts the members,
// running or not, because its nodes serve clients before they have found each other. Our brokers never do that.
func (s *Server) answerStartupProbe(w http.ResponseWriter) {
	if err := s.config.Started(); err != nil {
		writeCheck(w, failed(err.Error(), "kind", apitypes.KindOf(err)))
		return
	}
	writeCheck(w, nil)
}
