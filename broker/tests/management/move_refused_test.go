package management

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// With a dead-letter exchange, the target would make a copy of the message that it refuses.
func TestAMoveKeepsAMessageThatItsTargetNeitherTakesNorDeadLetters(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("from", nil)
	c.Declare("full", amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish-dlx"})
	c.PublishConfirmed("from", bt.Texts("a")...)
	bt.Request(t, b, bt.Guest, "POST", "queues/%2f/from/messages/move", `{"to":"full"}`, 200)
	if _, found, err := c.Get("from", true); !found {
		t.Errorf(bt.BrokenPromise+"the refused message has left its queue (error: %v)", err)
	}
}
