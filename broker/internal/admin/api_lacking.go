package admin

import (
	"net/http"
	"strings"
)

// lackingRoutes returns routes that serve empty lists for RabbitMQ features that MirrorMQ lacks.
// Tools request these lists when they show a vhost. If they got a 404, they would conclude that the
// vhost is gone.
func (s *Server) lackingRoutes() []route {
	var routes []route
	for _, list := range []struct {
		need  right
		paths string
	}{
		{managing, "extensions federation-links federation-links/state/down federation-links/V federation-links/V/state/down"},
		{monitoring, "feature-flags deprecated-features deprecated-features/used auth/attempts/N auth/attempts/N/source"},
		{administrating, "users/N/queues"},
	} {
		for path := range strings.FieldsSeq(list.paths) {
			inVhost := strings.Contains(path, "V")
			routes = append(routes, route{strings.NewReplacer("V", "*", "N", "*").Replace(path), list.need, map[string]handler{
				http.MethodGet: func(w http.ResponseWriter, r *http.Request, args []string) {
					if !inVhost || s.checkVhost(w, r, args[len(args)-1]) {
						writeList(w, r, nil, func(*string) string { return "" }, func(*string) any { return nil })
					}
				},
			}})
		}
	}
	return routes
}
