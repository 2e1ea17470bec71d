package broker

import (
	"bytes"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/emit"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// firehoseBytes bounds the copies that wait to be stored.
const firehoseBytes = 16 << 20

// newFirehose returns messaging.Config.Firehose.
func (e *emitters) newFirehose(broker string, frameMax int) func(traces.Copy) {
	out := e.newPublisher("firehose", firehoseBytes)
	maxProperties := frameMax / 16 * 15 // The rest of the frame is for further headers.
	return func(c traces.Copy) {
		to := emit.Destination{Vhost: c.Vhost, Exchange: traces.FirehoseExchange}
		if !out.HasRoom(len(c.Properties) + len(c.Body)) {
			out.Skip(to, 1)
			return
		}
		properties, fits := c.Encode(broker)
		if !fits || len(properties) > maxProperties {
			out.Skip(to, 1)
			return
		}
		out.Publish(emit.Message{To: to, Key: c.Key(), Properties: properties, Body: bytes.Clone(c.Body)})
	}
}
