package management

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// The answer "routed: false" would say that no queue has the message, although another queue may have it.
func TestAPublishThatAQueueRefusesIsAnError(t *testing.T) {
	b, c := bt.StartWithClient(t)
	c.Declare("q", amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	const path, body = "exchanges/%2f/amq.default/publish", `{"properties":{},"routing_key":"q","payload":"1","payload_encoding":"string"}`
	bt.ExpectAnswer(t, b, bt.Guest, "POST", path, body, 200, `{"routed":true}`)
	bt.Request(t, b, bt.Guest, "POST", path, body, 400)
}
