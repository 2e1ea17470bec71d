package amqpcommands

import (
	"strconv"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestRedeliveriesOfPrintedMessagesAreRecognized(t *testing.T) {
	again := func(identity string) *client.Delivery {
		return &client.Delivery{Redelivered: true, Identity: identity, Message: client.Message{MessageID: "same"}}
	}
	var p printedMessages
	p.add(again("a"))
	p.add(again(""))
	for identity, want := range map[string]bool{"a": true, "b": false, "": false} {
		if got := p.has(again(identity)); got != want {
			t.Errorf("has() = %t for the identity %q, want %t", got, identity, want)
		}
	}
	for n := range maxPrinted {
		p.add(again(strconv.Itoa(n)))
	}
	if p.has(again("a")) || !p.has(again("0")) || len(p.known) != maxPrinted {
		t.Errorf("%d messages are remembered, want only the newest %d", len(p.known), maxPrinted)
	}
}

// Each event dies in two queues that share a dead-letter queue. A look marks all copies as redelivered.
func TestTwoCopiesOfOnePublishAreBothPrinted(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	c.Run(t, "", "queue", "declare", "dead").Want(t, exit.OK)
	_, channel := clitest.Connect(t, url)
	for _, name := range []string{"a", "b"} {
		arguments := amqp091.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
		_, err := channel.QueueDeclare(name, true, false, false, false, arguments)
		testsupport.Must(t, err)
		testsupport.Must(t, channel.QueueBind(name, "", "amq.fanout", false, nil))
	}
	c.Run(t, "", "publish", "--exchange", "amq.fanout", "--count", "50", "event").Want(t, exit.OK)
	look := c.Run(t, "", "consume", "dead", "--requeue", "--count", "100", "--json").Want(t, exit.OK)
	if strings.Contains(look.Stdout, entry.IdentityKey) {
		t.Errorf("the output has the header %s, want only the message's own headers", entry.IdentityKey)
	}
	c.Run(t, "", "consume", "dead").WantMessages(t, strings.Repeat("event\n", 100)).Want(t, exit.OK, "100 messages acknowledged")
}
