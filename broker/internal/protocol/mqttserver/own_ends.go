package mqttserver

import (
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// These steps tell traces why the broker has settled a delivery by itself.
var (
	sentAtMostOnce    = &traces.Step{Kind: traces.Acked, Reason: traces.NoAck}
	withheldCopy      = &traces.Step{Kind: traces.Withheld, Detail: "the client has it already"}
	withheldOwn       = &traces.Step{Kind: traces.Withheld, Detail: "the client has published it, and has subscribed with No Local"}
	withheldLookalike = &traces.Step{Kind: traces.Withheld, Detail: "the filter matches its routing key, but not its topic"}
	withheldSystem    = &traces.Step{Kind: traces.Withheld, Detail: "a filter that begins with a wildcard matches no topic that begins with $"}

	// For these causes the broker rejects the delivery, so the queue's dead-letter exchange gets the message.
	withheldFor = [figures.MQTTDrops]*traces.Step{
		figures.MQTTExpired:  {Kind: traces.Withheld, Reason: traces.WasRejected, Detail: "its expiry interval had passed"},
		figures.MQTTTooLarge: {Kind: traces.Withheld, Reason: traces.WasRejected, Detail: "it exceeds the client's maximum packet size"},
		figures.MQTTNoTopic:  {Kind: traces.Withheld, Reason: traces.WasRejected, Detail: "its routing key is no topic of MQTT"},
	}
)
