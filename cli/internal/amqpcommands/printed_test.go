package amqpcommands

import (
	"testing"

	"github.com/mirrormq/mirrormq/client"
)

func TestRedeliveriesOfPrintedMessagesAreRecognized(t *testing.T) {
	message := func(producer any, sequence any, redelivered bool) *client.Delivery {
		return &client.Delivery{Redelivered: redelivered, Message: client.Message{
			MessageID: "same", Headers: client.Headers{"x-producer": producer, "x-producer-sequence": sequence},
		}}
	}
	var p printedMessages
	p.add(message("a", int64(1), false))
	p.add(&client.Delivery{})
	for _, c := range []struct {
		d    *client.Delivery
		want bool
	}{
		{message("a", int64(1), true), true},
		{message("a", int64(1), false), false}, // This is not a redelivery: a user published the message again.
		{message("a", int64(2), true), false},
		{message("b", int64(1), true), false},
		{message("a", "1", true), false},
		{&client.Delivery{Redelivered: true}, false}, // No headers identify this message.
	} {
		if p.has(c.d) != c.want {
			t.Errorf("headers %+v: has() returned the wrong result, want %t", c.d.Headers, c.want)
		}
	}
	for n := range int64(maxPrinted) {
		p.add(message("b", n, false))
	}
	if p.has(message("a", int64(1), true)) || !p.has(message("b", int64(0), true)) || len(p.known) != maxPrinted {
		t.Errorf("%d messages are remembered, want only the newest %d", len(p.known), maxPrinted)
	}
}
