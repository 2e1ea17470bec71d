package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
)

func TestAPurgeTakesPendingPublishesAndKeepsUnackedMessages(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	b2.consume(1, prefetch(1))
	u.publish(2)
	b2.expect("1")
	b1.Submit(&gateway.Submission{Ops: publishOps()})
	b1.Call(groupmsg.Purge{Queue: linkQueue}, func(*groupmsg.Reply) {})
	u.expectLeft(0, 1)
}
