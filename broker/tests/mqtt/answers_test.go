package mqtt

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// Paho's clients take any PUBACK for a success, and no client repeats a message after one.
func TestAMessageInDoubtGetsNoPubAck(t *testing.T) {
	t.Parallel()
	c := &cluster{Cluster: bt.StartFormedCluster(t, 3, listen, func(c *broker.Config) { c.PublishTimeout = time.Second }), t: t}
	c.at(1).connect(persistent + "s").Subscribe("t:1").Disconnect()
	p := c.at(1).clean()
	c.Isolated = map[string]bool{"b1": true, "b2": true, "b3": true}
	c.Stop("b2", "b3")
	p.Send("PUBLISH qos=1 id=1 topic=t")
	p.Expect("DISCONNECT")
}
