package routing

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// rerouting holds what is needed to route a message again, once a history has stored it.
type rerouting struct {
	message topology.Message
	route   func(*topology.State, topology.Message) []*topology.Queue
}

// noteHistory prepares Route.Entrant, if the route of the message m leads to a history. Such a route is never cached,
// because a header can keep a message out of the history.
func (rt *Router) noteHistory(r *Route, m topology.Message, find Finder) {
	if !slices.ContainsFunc(r.Targets, func(t Target) bool { return t.HasHistory }) {
		return
	}
	if find == nil {
		find = (*topology.State).RouteMessage
	}
	vhost, exchange := rt.Vhost, r.Exchange
	r.history = &rerouting{
		message: topology.Message{Key: r.Key, More: m.More, Properties: slices.Clone(m.Properties), Chance: m.Chance, IsLocal: m.IsLocal},
		route: func(s *topology.State, m topology.Message) []*topology.Queue {
			queues, _, _ := find(s, vhost, exchange, m, nil) // A deleted exchange leads nowhere.
			return queues
		},
	}
}

// HasHistory reports whether the route of a message leads to an exchange's history.
func (r *Route) HasHistory() bool { return r.history != nil }

// Entrant returns the route's message, without its op. REQUIRES: HasHistory.
func (r *Route) Entrant() topology.Entrant {
	e := topology.Entrant{Message: r.history.message, Route: r.history.route}
	for i := range r.Targets {
		e.Reached = append(e.Reached, r.Targets[i].Queues...)
	}
	e.Size = routeBytes + len(e.Message.Properties) + 8*len(e.Reached)
	return e
}
