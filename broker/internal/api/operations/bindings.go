package operations

import (
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func (s *Source) Bindings() (bindings []apitypes.Binding) {
	s.View(func(state *topology.State) {
		queues := state.Registry().Unsorted()
		_, _, count := state.Count()
		bindings = appendDefaultBindings(make([]apitypes.Binding, 0, len(queues)+count), queues...)
		for b, encoded := range state.UnsortedBindings() {
			bindings = append(bindings, describeBinding(b, encoded))
		}
	})
	return bindings
}

func (s *Source) BindingsTo(vhost, destination string, toExchange bool) (bindings []apitypes.Binding) {
	s.View(func(state *topology.State) {
		if q := state.Queue(vhost, destination); q != nil && !toExchange {
			bindings = appendDefaultBindings(nil, q)
		}
		for b, encoded := range state.UnsortedBindingsTo(vhost, destination, toExchange) {
			bindings = append(bindings, describeBinding(b, encoded))
		}
	})
	return bindings
}

// appendDefaultBindings appends, for each queue, its binding to the default exchange.
func appendDefaultBindings(bindings []apitypes.Binding, queues ...*topology.Queue) []apitypes.Binding {
	for _, q := range messaging.WithoutHiddenQueues(queues) {
		bindings = append(bindings, apitypes.Binding{Vhost: q.Vhost, Destination: q.Name, DestinationType: "queue", RoutingKey: q.Name})
	}
	return bindings
}

func describeBinding(b topology.Binding, encodedArguments string) apitypes.Binding {
	kind := "queue"
	if b.ToExchange {
		kind = "exchange"
	}
	return apitypes.Binding{
		Vhost: b.Vhost, Source: b.Source, Destination: b.Destination, DestinationType: kind,
		RoutingKey: b.RoutingKey, Arguments: b.Arguments, EncodedArguments: encodedArguments,
	}
}
