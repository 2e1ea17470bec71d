package admin

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

func (s *Server) consumers(w http.ResponseWriter, r *http.Request, _ []string) {
	s.writeConsumers(w, r, func(*Consumer) bool { return true })
}

// consumersOf lists a vhost's consumers. As in RabbitMQ, users need no permissions in the vhost to
// see their own consumers.
func (s *Server) consumersOf(w http.ResponseWriter, r *http.Request, args []string) {
	if _, ok := s.findVhost(args[0]); !ok {
		notFound(w)
		return
	}
	s.writeConsumers(w, r, func(c *Consumer) bool { return c.Vhost == args[0] })
}

// writeConsumers lists consumers. Users without the monitoring right see only their own.
func (s *Server) writeConsumers(w http.ResponseWriter, r *http.Request, wanted func(*Consumer) bool) {
	viewer := viewerOf(r)
	list := filter(s.config.Source.Consumers(), func(c *Consumer) bool { return viewer.owns(c.User) && wanted(c) })
	slices.SortFunc(list, func(a, b Consumer) int {
		return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Channel, b.Channel), cmp.Compare(a.Tag, b.Tag))
	})
	writeAll(s, w, r, list, func(c *Consumer) string { return c.Tag }, s.consumerViewer(), "queue.vhost", "queue.name", "channel_details.name", "consumer_tag")
}

func (s *Server) consumerViewer() func(*Consumer) httpapi.Consumer {
	node := s.self()
	return func(c *Consumer) httpapi.Consumer { return newConsumerView(c, node) }
}
