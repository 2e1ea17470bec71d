package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
)

func TestAPurgeTakesPendingPublishesAndKeepsUnackedMessages(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	b2.consume(1, prefetch(1))
	u.publish(2)
	b2.expect("1")
	b1.Submit(&gateway.Submission{Ops: publishOps()})
	b1.Call(gateway.NewPurge(linkQueue), func(*gateway.Message) {})
	u.expectLeft(0, 1)
}
