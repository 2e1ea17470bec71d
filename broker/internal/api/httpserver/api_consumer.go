package httpserver

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func (s *Server) consumers(w http.ResponseWriter, r *http.Request, _ []string) {
	s.writeConsumers(w, r, func(*apitypes.Consumer) bool { return true })
}

// consumersOf lists a vhost's consumers. As in RabbitMQ, users need no permissions in the vhost to
// see their own consumers.
func (s *Server) consumersOf(w http.ResponseWriter, r *http.Request, args []string) {
	if checkFound(w, s.hasVhost(args[0])) {
		s.writeConsumers(w, r, func(c *apitypes.Consumer) bool { return c.Queue.Vhost == args[0] })
	}
}

// writeConsumers lists consumers. Users without the monitoring right see only their own.
func (s *Server) writeConsumers(w http.ResponseWriter, r *http.Request, wanted func(*apitypes.Consumer) bool) {
	viewer := viewerOf(r)
	list := filter(s.config.Source.Consumers(), func(c *apitypes.Consumer) bool { return viewer.owns(c.Channel.User) && wanted(c) })
	slices.SortFunc(list, func(a, b apitypes.Consumer) int {
		return cmp.Or(a.Queue.Compare(b.Queue), cmp.Compare(a.Channel.Name, b.Channel.Name), cmp.Compare(a.Tag, b.Tag))
	})
	writeAll(s, w, r, list, func(c *apitypes.Consumer) string { return c.Tag }, consumerView, "queue.vhost", "queue.name", "channel_details.name", "consumer_tag")
}

func consumerView(c *apitypes.Consumer) apitypes.Consumer {
	v := *c
	v.Arguments = jsonTable(c.Arguments)
	return v
}
