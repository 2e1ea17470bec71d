package links

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestAnExchangeLinkWorksInEachAckMode(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Fsync, c.Groups = "always", 2 })
	for _, mode := range []string{"on-confirm", "on-publish", "no-ack"} {
		up, down := newSite(t, b, "up-"+mode), newSite(t, b, "down-"+mode)
		deliveries := down.read("#")
		down.federate("news", up.uri(), fmt.Sprintf(`,"ack-mode":%q,"prefetch-count":2`, mode))
		up.tell("a b c d e")
		expectWords(t, deliveries, "a b c d e")
		if link := down.awaitLink(apitypes.LinkRunning, ""); link.ExactlyOnce != (mode == "on-confirm") {
			t.Errorf("%s: exactly_once is %v, want it only with on-confirm", mode, link.ExactlyOnce)
		}
	}
}

func TestTheUpstreamQueueHasTheUpstreamsLimits(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	line := up.proxy()
	down.read("#")
	down.federate("news", up.uriAt(line.Address()), `,"expires":1000,"message-ttl":60000,"queue-type":"quorum"`)
	queues := bt.Get[[]struct{ Arguments amqp091.Table }](t, up.broker, "queues/up")
	const want = "[{map[x-expires:1000 x-internal-purpose:federation x-message-ttl:60000 x-queue-type:quorum]}]"
	if got := fmt.Sprint(queues); got != want {
		t.Errorf("the upstream's queues have the arguments %s, want %s", got, want)
	}
	line.Break()
	wait.For(t, "the queue to expire, and its exchange with it", func() bool {
		return len(up.helpers("queues"))+len(up.helpers("exchanges")) == 0
	})
}

// The proxy changes the name of the exchange type. So the upstream refuses the type, just as RabbitMQ
// does without its federation plugin.
func TestAnUpstreamWithoutTheExchangeTypeGetsAFanout(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	line := up.proxy()
	line.Rewrite(func(sent io.Reader) io.Reader { return unknownType{sent} })
	deliveries := down.read("#")
	down.federate("news", up.uriAt(line.Address()), "")
	if list := fmt.Sprint(bt.Get[[]struct{ Name, Type string }](t, up.broker, "exchanges/up")); !strings.Contains(list, ":news A fanout}") {
		t.Errorf("the upstream has the exchanges %s, want an internal exchange of the type fanout", list)
	}
	up.PublishAll("news", "", amqp091.Publishing{Body: []byte("travelled"), Headers: amqp091.Table{"x-received-from": []any{amqp091.Table{}}}})
	up.tell("fresh")
	expectWords(t, deliveries, "fresh")
}

// unknownType replaces the exchange type x-federation-upstream with an unknown type. This works only
// if the link writes each AMQP method in one piece.
type unknownType struct{ io.Reader }

func (r unknownType) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	return copy(p, bytes.ReplaceAll(p[:n], []byte("x-federation-upstream"), []byte("x-type-that-is-absent"))), err
}
