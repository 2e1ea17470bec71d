package management

import (
	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/broker/internal/amqpserver"
	"github.com/mirrormq/mirrormq/internal/topology"
)

func (s *Source) Bindings() (bindings []admin.Binding) {
	s.topology(func(state *topology.State) {
		queues := state.UnsortedQueues()
		_, _, count := state.Count()
		bindings = appendDefaultBindings(make([]admin.Binding, 0, len(queues)+count), queues...)
		for b, encoded := range state.UnsortedBindings() {
			bindings = append(bindings, adminBinding(b, encoded))
		}
	})
	return bindings
}

func (s *Source) BindingsTo(vhost, destination string, toExchange bool) (bindings []admin.Binding) {
	s.topology(func(state *topology.State) {
		if q := state.Queue(vhost, destination); q != nil && !toExchange {
			bindings = appendDefaultBindings(nil, q)
		}
		for b, encoded := range state.UnsortedBindingsTo(vhost, destination, toExchange) {
			bindings = append(bindings, adminBinding(b, encoded))
		}
	})
	return bindings
}

// appendDefaultBindings appends the bindings of queues to the default exchange.
func appendDefaultBindings(bindings []admin.Binding, queues ...*topology.Queue) []admin.Binding {
	for _, q := range amqpserver.WithoutReplyQueues(queues) {
		bindings = append(bindings, admin.Binding{Vhost: q.Vhost, Destination: q.Name, RoutingKey: q.Name})
	}
	return bindings
}

func adminBinding(b topology.Binding, encodedArguments string) admin.Binding {
	return admin.Binding{
		Vhost: b.Vhost, Source: b.Source, Destination: b.Destination, ToExchange: b.ToExchange,
		RoutingKey: b.RoutingKey, Arguments: b.Arguments, EncodedArguments: encodedArguments,
	}
}
