package httpserver

import (
	"net/http"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func isFederation(l *apitypes.Link) bool {
	return l.Kind == apitypes.LinkExchange || l.Kind == apitypes.LinkQueue
}

// newFederationView shows a link as RabbitMQ does.
func newFederationView(l *apitypes.Link) apitypes.FederationLink {
	v := apitypes.FederationLink{
		Node: l.Node, Type: l.Kind, Vhost: l.Vhost, Upstream: l.Upstream, ID: l.FederationID(), Status: l.State, URI: l.Source.URI, Timestamp: changedAt(l),
	}
	if l.Kind == apitypes.LinkExchange {
		v.Exchange, v.UpstreamExchange = l.Name, l.Source.Exchange
	} else {
		v.Queue, v.UpstreamQueue, v.ConsumerTag = l.Name, l.Source.Queue, l.Source.ConsumerTag
	}
	if l.Down() {
		v.Status, v.Error = "error", l.Reason
	}
	return v
}

// federationLinks returns a handler that lists federation links.
func (s *linkHandlers) federationLinks(onlyDown bool) handler {
	return func(w http.ResponseWriter, r *http.Request, args []string) {
		if list, ok := s.gatherLinks(w, r, args); ok {
			list = filter(list, func(l *apitypes.Link) bool { return isFederation(l) && (!onlyDown || l.Down()) })
			writeList(w, r, list, linkName, newFederationView)
		}
	}
}

// restartFederationLink ignores the broker named in the path, because the link may have moved to
// another broker.
func (s *linkHandlers) restartFederationLink(w http.ResponseWriter, r *http.Request, args []string) {
	s.restart(w, r, args[0], func(l *apitypes.Link) bool { return isFederation(l) && l.FederationID() == args[1] })
}
