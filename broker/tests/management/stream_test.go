package management

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const streamBody = `{"durable":true,"arguments":{"x-queue-type":"stream"}}`

func TestANewClusterHasStreamsWhileAFounderIsMissing(t *testing.T) {
	t.Parallel()
	c := bt.NewCluster(t, 3, func(c *broker.Config) { c.Founders = "majority" })
	c.Start("b1", "b2")
	b := c.Brokers["b1"]
	bt.Request(t, b, bt.Guest, "PUT", "queues/%2f/s", streamBody, 201)
	if level := c.Status("b1").FormatLevel; level != topology.LowestLevel {
		t.Errorf("the format level is %d, want %d until all founders have started", level, topology.LowestLevel)
	}
	c.Start("b3")
	bt.AwaitFormed(t, c.Brokers["b3"])
	bt.Request(t, c.Brokers["b3"], bt.Guest, "GET", "queues/%2f/s", "", 200)
}

func TestAStreamStaysInItsGroup(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Groups = 2 })
	bt.AwaitFormed(t, b)
	bt.Request(t, b, bt.Guest, "PUT", "queues/%2f/s", streamBody, 201)
	request := fmt.Sprintf(`{"vhost":"/","queue":"s","group":%d}`, 3-bt.GroupOf(t, b, "s"))
	bt.ExpectAnswer(t, b, bt.Guest, "POST", "cluster/move", request, 409, "is a stream, which stays in its group")
}
