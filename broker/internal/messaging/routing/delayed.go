package routing

import "github.com/mirrormq/mirrormq/internal/model/topology"

// finderOfDelayed returns the Finder for a publish with a delay, or nil if its usual route will do. It declares the
// exchange's delay queue if that is missing: see topology.RouteDelayed.
func (rt *Router) finderOfDelayed(in *Publish) (Finder, error) {
	r := in.Route
	if !r.delays {
		return nil, nil
	}
	var missing *topology.Queue
	rt.Broker.Metadata.View(func(s *topology.State) { missing = topology.MissingDelayQueue(s, rt.Vhost, string(r.Exchange)) })
	var err error
	if missing != nil {
		rt.Access.Reader.WaitFor(func() { err = rt.Broker.DeclareQueue(*missing) })
	}
	if in.IsMandatory {
		return routeDelayedOrReturn, err
	}
	return topology.RouteDelayed, err
}

// routeDelayedOrReturn leaves a message that reaches no queue now unroutable, so that its publisher gets it back.
func routeDelayedOrReturn(s *topology.State, vhost string, exchange []byte, m topology.Message, dst []*topology.Queue) ([]*topology.Queue, bool, error) {
	queues, varies, err := s.RouteMessage(vhost, exchange, m, dst)
	if err != nil || len(queues) == len(dst) {
		return queues, varies, err
	}
	return topology.RouteDelayed(s, vhost, exchange, m, dst)
}
