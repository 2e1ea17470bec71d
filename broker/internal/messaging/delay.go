package messaging

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// takeDelay applies the delay headers to the publish that is arriving, and returns the properties to
// store. The result is valid until the next call. REQUIRES: the publish has its final route.
//
// The headers have no effect in three cases. An unroutable message is returned unchanged. A migration
// passes messages that have had their delay. And a broker of version 0.2.0 can't apply a delay.
func (ch *Channel) takeDelay(properties amqp.RawProperties) amqp.RawProperties {
	in, c := &ch.incoming, ch.conn
	if len(in.route.targets) == 0 || c.bridge || c.service.metadata.FormatLevel() < topology.FeatureLevel {
		return properties
	}
	var header int64
	in.options.Delay, header = queueargs.ParseDelay(properties, time.Now())
	in.options.Delay.Dated = c.service.metadata.FormatLevel() >= topology.DelayControlLevel
	if header == 0 {
		return properties
	}
	return c.publisher.withNegatedDelay(properties, header)
}
