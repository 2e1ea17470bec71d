package mqtt

import (
	"fmt"
	"strings"
	"testing"
)

// retainNumbers retains n messages of QoS 0 under a prefix. Their topics sort as their numbers do.
func (b served) retainNumbers(prefix string, n int, payload string) {
	p := b.clean()
	for i := range n - 1 {
		p.Send(fmt.Sprintf("PUBLISH retain=1 topic=%s/%04d payload=%s", prefix, i, payload))
	}
	p.Publish(fmt.Sprintf("retain=1 qos=1 topic=%s/%04d payload=%s", prefix, n-1, payload))
}

// The first message closes the client's window, so the long list waits while its topics change.
func TestALongListOfRetainedMessagesIsThatOfItsSubscription(t *testing.T) {
	b := start(t)
	const n = 1000
	b.retainNumbers("a", 1, "first")
	b.retainNumbers("b", 1, "second")
	b.retainNumbers("long", n, "old")
	for _, session := range []string{"clean=1", persistent + "c"} {
		s := b.connect("receive-maximum=1 "+session).Subscribe("a/#:1", "b/#:1", "long/#:1")
		first := s.Expect("PUBLISH payload=first")
		b.clean().Publish("retain=1 qos=1 topic=long/0500 payload=new")
		s.Send("PUBACK id=" + first.Get("id"))
		s.Receive("payload=second")
		for i := range n {
			s.Receive(fmt.Sprintf("retain=1 topic=long/%04d payload=old", i))
		}
		s.Receive("retain=0 payload=new")
		s.Disconnect()
		b.clean().Publish("retain=1 qos=1 topic=long/0500 payload=old")
	}
}

// No write to the socket and no acknowledgement moves such a list on.
func TestALongListOfDroppedMessagesHoldsNothingUp(t *testing.T) {
	b := start(t)
	b.retainNumbers("long", 1000, strings.Repeat("x", 200))
	b.retainNumbers("short", 1, "fits")
	b.connect("clean=1 maximum-size=100").Subscribe("long/#:0", "short/#:0").Receive("payload=fits")
}
