package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/queue"
)

// Message 1 reaches the gateway, and message 2 is still on its way when the channel closes.
func TestADeliveryThatNeverReachedItsGatewayDoesNotCount(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	u.Deaths.Worker = &deadLetterLog{}
	limited := queue.Settings{Vhost: "/", Name: "q", LimitsDeliveries: true}
	b1.Submit(&gateway.Submission{Ops: queue.AppendConfigure(nil, linkQueue, limited)})
	b2.consume(2)
	u.publish(1)
	b2.expect("1")
	b2.deaf = true
	u.publish(1)
	b2.deaf = false
	b2.CloseChannel(b2.holder, func() {})
	u.run()
	b1.consume(1)
	b1.expect("2r")
}
