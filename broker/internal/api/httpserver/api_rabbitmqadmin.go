package httpserver

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"strconv"

	"github.com/mirrormq/mirrormq/internal/rabbitmqadmin"
)

// serveScript serves the rabbitmqadmin script. The download needs no login, as in RabbitMQ. Users
// execute what they download, so the script must contain no text taken from the request.
func serveScript(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-cache")
	script := rabbitmqadmin.Script()
	w.Header().Set("Content-Length", strconv.Itoa(len(script))) // The length lets any client detect a truncated download.
	_, _ = io.WriteString(w, script)                            // An error means that the client is gone.
}

// withScriptRoute adds the route on which the script runs its commands. A command calls the given
// routes as the user who sent it, so the usual rights and limits of those routes apply.
func (s *Server) withScriptRoute(routes []route) []route {
	api := s.unlessOutOfTouch(newRouter(func() []route { return routes }))
	run := func(w http.ResponseWriter, r *http.Request, _ []string) { runCommand(w, r, api) }
	return append(routes, route{"rabbitmqadmin", managing, map[string]handler{http.MethodPost: s.limiters.commands.limitAPI(run)}})
}

func runCommand(w http.ResponseWriter, r *http.Request, api http.Handler) {
	most := int64(maxPublication)
	if viewerOf(r).has(administrating) {
		most = MaxDefinitions
	}
	var command rabbitmqadmin.Command
	// The input is in base64, which is a third longer.
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, most/3*4+maxRequest)).Decode(&command); err != nil {
		badRequest(w, "can't read the command: "+describeJSONError(err))
		return
	}
	writeJSON(w, rabbitmqadmin.Run(command, func(method, path string, body []byte) (int, []byte, error) {
		inner, err := http.NewRequestWithContext(r.Context(), method, path, bytes.NewReader(body))
		if err != nil {
			return 0, nil, err
		}
		inner.RemoteAddr, inner.Host, inner.Header = r.RemoteAddr, r.Host, r.Header.Clone() // remote.Addr reads all three.
		inner.Header.Del("Accept-Encoding")
		response := &answer{header: http.Header{}}
		api.ServeHTTP(response, inner)
		return cmp.Or(response.status, http.StatusOK), response.body.Bytes(), nil
	}))
}
