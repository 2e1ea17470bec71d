package messaging

import (
	"time"

	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// noteDelay tells the router whether the arriving publish has a delay, because that may change its route.
func (p *Publisher) noteDelay(properties amqp.RawProperties) {
	in := &p.incoming
	delay, _ := queueargs.ParseDelay(properties, p.parts.broker.clock.Date())
	in.IsDelayed = delay.For > 0 && !p.parts.bridge
	in.IsMandatory = in.mandatory
}

// declareOwnQueue implements routing.Broker.DeclareQueue.
func (s *Service) declareOwnQueue(wanted topology.Queue) error {
	ctx, cancel := s.config.CallContext(context.Background())
	defer cancel()
	_, _, err := s.metadata.DeclareQueue(ctx, wanted)
	return err
}

// takeDelay reads the headers that delay a message, such as x-delay. It sets the delay of the arriving publish, and
// returns the properties to store. The result is valid until the next call. REQUIRES: the publish has its final
// route.
//
// The headers have no effect in two cases. An unroutable message may go back to its publisher, and must be unchanged
// then. And a migration (c.bridge) passes messages that have already waited at the old broker.
func (p *Publisher) takeDelay(properties amqp.RawProperties) amqp.RawProperties {
	in, c := &p.incoming, p.parts
	if len(in.Route.Targets) == 0 || c.bridge {
		return properties
	}
	var header int64 // the value of x-delay
	in.Options.Delay, header = queueargs.ParseDelay(properties, p.parts.broker.clock.Date())
	// The flag Dated selects an op with which messages that ask for the same due time keep their order, even if their
	// queue is relocated or restored.
	in.Options.Delay.Dated = true
	if header == 0 {
		return properties
	}
	// The publish has x-delay. The stored value is negated, so that the message isn't delayed again when it is
	// passed on.
	return c.rewriter.withNegatedDelay(properties, header)
}

// Until returns the time until a client's due time, which is in milliseconds since 1970. It returns 0 for a past one.
func (s *Service) Until(due int64) time.Duration {
	now := s.config.Clock.Date().UnixMilli()
	return time.Duration(min(max(due, now)-now, queue.MaxDelay.Milliseconds())) * time.Millisecond
}
