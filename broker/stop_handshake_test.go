package broker_test

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// A stream client would take the refusal of its vhost as final, and not try another broker.
func TestAHandshakeThatMeetsAStopEndsWithoutARefusal(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Stream = "127.0.0.1:0" })
	bt.AwaitFormed(t, b)
	c := streamtest.Dial(t, b.Addr("stream").String()).Login("PLAIN", streamtest.Plain("guest", "guest"), 0)
	b.BeginClosing()
	c.Send(proto.Open, uint32(1), "/")
	c.ExpectEnd()
}
