package httpserver

import (
	"net"
	"net/http"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// brokerHeader names the broker that answered. Behind a load balancer, a client can't tell otherwise.
const brokerHeader = "X-Broker"

// named adds brokerHeader to every response of next.
func (s *nodeHandlers) named(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(brokerHeader, s.self())
		next.ServeHTTP(w, r)
	})
}

// pages lists where each broker serves the page, so that the page can link to the others when its own
// broker is gone. The list needs no monitoring tag, just as every AMQP client learns the brokers'
// addresses from cluster_nodes.
func (s *nodeHandlers) pages(w http.ResponseWriter, r *http.Request, _ []string) {
	listeners := map[string][]apitypes.Listener{s.self(): webListeners(s.source.Node().Listeners)}
	// The overview has the listeners, but only for monitoring users.
	for _, a := range s.peers.askOthers(w, s.withViewer(r, nil), "overview?columns=listeners") {
		var other struct{ Listeners []apitypes.Listener }
		if a.decode(&other) {
			listeners[a.broker] = webListeners(other.Listeners)
		}
	}
	pages := []apitypes.BrokerPage{}
	for _, b := range s.brokers() {
		if b.State != string(memberlist.Removed) {
			host, _, _ := net.SplitHostPort(b.Address) // A single broker has no address.
			pages = append(pages, apitypes.BrokerPage{Name: b.Name, Host: host, Listeners: listeners[b.Name]})
		}
	}
	writeJSON(w, pages)
}

// webListeners returns the listeners that serve the page. It never returns nil.
func webListeners(all []apitypes.Listener) []apitypes.Listener {
	return filter(append([]apitypes.Listener{}, all...), func(l *apitypes.Listener) bool {
		return l.Protocol == "http" || l.Protocol == "https"
	})
}
