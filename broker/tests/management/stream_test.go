package management

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

const streamBody = `{"durable":true,"arguments":{"x-queue-type":"stream"}}`

func TestStreamsWaitForTheFormatLevel(t *testing.T) {
	t.Parallel()
	c := bt.NewCluster(t, 3)
	c.Start("b1", "b2") // The level rises once every broker has announced its release.
	b := c.Brokers["b1"]
	const reason = "streams need release 0.4.0"
	bt.ExpectAnswer(t, b, bt.Guest, "PUT", "queues/%2f/s", streamBody, 400, reason)
	bt.ExpectAnswer(t, b, bt.Guest, "POST", "definitions/%2f", `{"queues":[{"name":"s",`+streamBody[1:]+`]}`, 409, reason)
}

func TestAStreamStaysInItsGroup(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Groups = 2 })
	bt.AwaitFormed(t, b)
	bt.Request(t, b, bt.Guest, "PUT", "queues/%2f/s", streamBody, 201)
	request := fmt.Sprintf(`{"vhost":"/","queue":"s","group":%d}`, 3-bt.GroupOf(t, b, "s"))
	bt.ExpectAnswer(t, b, bt.Guest, "POST", "cluster/move", request, 409, "is a stream, which stays in its group")
}
