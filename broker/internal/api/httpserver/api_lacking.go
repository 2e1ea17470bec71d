package httpserver

import (
	"net/http"
	"strings"
)

// lackingRoutes returns routes that serve empty lists for RabbitMQ features that MirrorMQ lacks.
// Tools request these lists, and would treat a 404 as a failure.
func lackingRoutes() []route {
	empty := onGet(func(w http.ResponseWriter, r *http.Request, _ []string) {
		writeList(w, r, nil, func(*string) string { return "" }, itself)
	})
	var routes []route
	for _, list := range []struct {
		need  right
		paths string
	}{
		{managing, "extensions deprecated-features deprecated-features/used"},
		{monitoring, "auth/attempts/N/source"},
		{administrating, "users/N/queues"},
	} {
		for path := range strings.FieldsSeq(list.paths) {
			routes = append(routes, route{strings.ReplaceAll(path, "N", "*"), list.need, empty})
		}
	}
	return routes
}
