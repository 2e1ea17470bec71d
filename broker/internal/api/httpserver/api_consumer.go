package httpserver

import (
	"cmp"
	"net/http"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// consumers lists the consumers of all vhosts, or of one. Users without the monitoring right see only
// their own. As in RabbitMQ, they need no permissions in the vhost for that.
func (s *clientHandlers) consumers(w http.ResponseWriter, r *http.Request, args []string) {
	if !checkFound(w, len(args) == 0 || s.hasVhost(args[0])) {
		return
	}
	viewer := viewerOf(r)
	list := filter(s.source.Consumers(), func(c *apitypes.Consumer) bool {
		return viewer.owns(c.Channel.User) && inPath(args, c.Queue.Vhost)
	})
	base.Sort(list, func(a, b apitypes.Consumer) int {
		return cmp.Or(a.Queue.Compare(b.Queue), cmp.Compare(a.Channel.Name, b.Channel.Name), cmp.Compare(a.Tag, b.Tag))
	})
	writeAll(s.peers, w, r, list, func(c *apitypes.Consumer) string { return c.Tag }, consumerView, "queue.vhost", "queue.name", "channel_details.name", "consumer_tag")
}

func consumerView(c *apitypes.Consumer) apitypes.Consumer {
	v := *c
	v.Arguments = jsonTable(c.Arguments)
	return v
}
