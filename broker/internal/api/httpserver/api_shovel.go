package httpserver

import (
	"net/http"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
)

// changedAt formats the time at which a link entered its state, as RabbitMQ does. Tools parse the
// text, so a link without such a time gets the current time.
func changedAt(l *apitypes.Link) string {
	if l.Since.IsZero() {
		return time.Now().UTC().Format(time.DateTime)
	}
	return l.Since.UTC().Format(time.DateTime)
}

// newShovelView shows a link as RabbitMQ does. RabbitMQ has one state for all shovels that are down.
func newShovelView(l *apitypes.Link) apitypes.Shovel {
	v := apitypes.Shovel{Node: l.Node, Timestamp: changedAt(l), Vhost: l.Vhost, Name: l.Name, Type: "dynamic", State: l.State}
	if l.Static {
		v.Type = "static"
	}
	from, to := &l.Source, &l.Destination
	switch {
	case l.Down():
		v.State, v.Reason = apitypes.LinkTerminated, l.Reason
	case l.State == apitypes.LinkRunning:
		v.SourceURI, v.SourceProtocol, v.SourceAddress = from.URI, from.Protocol, from.Address
		v.SourceQueue, v.SourceExchange, v.SourceKey = from.Queue, from.Exchange, from.RoutingKey
		v.DestinationURI, v.DestinationProtocol, v.DestinationAddress = to.URI, to.Protocol, to.Address
		v.DestinationQueue, v.DestinationExchange, v.DestinationKey = to.Queue, to.Exchange, to.RoutingKey
		v.Forwarded = &l.Passed
	}
	return v
}

func (s *linkHandlers) shovels(w http.ResponseWriter, r *http.Request, args []string) {
	if list, ok := s.gatherLinks(w, r, args); ok {
		writeList(w, r, filter(list, func(l *apitypes.Link) bool { return l.Kind == apitypes.LinkShovel }), linkName, newShovelView)
	}
}

func isShovel(name string) func(*apitypes.Link) bool {
	return func(l *apitypes.Link) bool { return l.Kind == apitypes.LinkShovel && l.Name == name }
}

func (s *linkHandlers) shovel(w http.ResponseWriter, r *http.Request, args []string) {
	list, ok := s.gatherLinks(w, r, args)
	if list = filter(list, isShovel(args[1])); ok && checkFound(w, len(list) > 0) {
		writeObject(w, r, newShovelView(&list[0]))
	}
}

func (s *linkHandlers) restartShovel(w http.ResponseWriter, r *http.Request, args []string) {
	s.restart(w, r, args[0], isShovel(args[1]))
}

func (s *linkHandlers) restartStaticShovel(w http.ResponseWriter, r *http.Request, args []string) {
	id := linkstate.LinkID{Kind: apitypes.LinkShovel, Name: args[0]}
	s.change(w, r, "static shovel restarted over http", id.Name, func(r *http.Request) (bool, error) {
		return false, s.restartOne(r.Context(), id, viewerOf(r).owner(), true)
	})
}

func (s *linkHandlers) deleteShovel(w http.ResponseWriter, r *http.Request, args []string) {
	s.parameterAPI.deleteParameter(w, r, []string{parameters.ShovelComponent, args[0], args[1]})
}
