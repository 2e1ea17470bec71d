package operations

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// brokenExchange returns a case if no dead letter of the queue can reach a queue, and otherwise nil. If
// the route depends on the message, only the counts of discarded messages can tell.
func (s *Source) brokenExchange(q *topology.Queue) *apitypes.Case {
	if _, _, _, ok := queueargs.DeadLetterExchange(q); !ok {
		return nil
	}
	return read(s, func(state *topology.State) *apitypes.Case { return brokenExchangeIn(state, q) })
}

// brokenExchangeIn is like brokenExchange, for any state, and for a queue with a dead-letter exchange.
func brokenExchangeIn(state *topology.State, q *topology.Queue) *apitypes.Case {
	exchange, key, keyed, _ := queueargs.DeadLetterExchange(q)
	queues, varies, err := state.RouteMessage(q.Vhost, []byte(exchange), topology.Message{Key: []byte(key)}, nil)
	cause := figures.NoRoute
	if err != nil {
		cause = figures.NoSuchExchange
	} else if len(queues) > 0 || ((varies || !keyed) && !state.IsDeadEnd(q.Vhost, exchange)) {
		return nil
	}
	c := &apitypes.Case{Vhost: q.Vhost, Queue: q.Name, Exchange: new(exchange), Cause: cause.String()}
	if keyed {
		c.RoutingKey = new(key)
	}
	return c
}
