package messaging

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// takeDelay applies the delay headers to the publish that is arriving, and returns the properties to
// store. The result is valid until the next call. REQUIRES: the publish has its final route.
//
// The headers have no effect in two cases. An unroutable message is returned unchanged. A migration
// passes messages that have had their delay.
func (p *Publisher) takeDelay(properties amqp.RawProperties) amqp.RawProperties {
	in, c := &p.incoming, p.parts
	if len(in.Route.Targets) == 0 || c.bridge {
		return properties
	}
	var header int64
	in.Options.Delay, header = queueargs.ParseDelay(properties, time.Now())
	in.Options.Delay.Dated = true
	if header == 0 {
		return properties
	}
	return c.producers.withNegatedDelay(properties, header)
}
