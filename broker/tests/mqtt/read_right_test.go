package mqtt

import (
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// A clean session has no binding of its own whose check would refuse it.
func TestACleanSessionNeedsTheRightToReadTheExchange(t *testing.T) {
	b := start(t)
	bt.AddUser(t, b.Broker, ".*", ".*", "^mqtt-")
	c := b.connect(asUser + "clean=1 client=c")
	c.Send("SUBSCRIBE id=1 filter=t:1")
	c.Expect("SUBACK results=87")
}

func TestTakingASessionOverNeedsTheRightToReadItsQueue(t *testing.T) {
	b := start(t)
	bt.AddUser(t, b.Broker, ".*", ".*", "^amq")
	victim := b.connect(persistent + "victim").Subscribe("t:1")
	b.expectRefusal(5, asUser+"clean=1 client=victim", "0x87")
	b.expectOnly(victim, "t", "")
}
