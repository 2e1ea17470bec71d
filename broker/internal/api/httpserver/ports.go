package httpserver

import (
	"fmt"
	"net/http"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// ports serves GET /ports. AMQP's handshake tells the same before the login.
func (s *Server) ports(w http.ResponseWriter, _ *http.Request) {
	v := apitypes.Ports{Ports: s.config.Ports}
	if id := s.config.Source.Cluster().ID; id != 0 {
		v.Cluster = fmt.Sprintf("%016x", id)
	}
	writeJSON(w, v)
}
