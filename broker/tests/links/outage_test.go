package links

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// fragile makes a queue drop each message that returns to it.
var fragile = amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(0)}

// awaitFailures waits until a link has failed n more times for the given reason.
func awaitFailures(t *testing.T, n int, reason string, await func(state, reason string) apitypes.Link) {
	t.Helper()
	for range n {
		last := await(apitypes.LinkTerminated, reason).LastErrorAt
		wait.For(t, "the next failure", func() bool { return await(apitypes.LinkTerminated, reason).LastErrorAt.After(last) })
	}
}

func TestAMissingExchangeUsesUpNoMessageAndStopsNoOther(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	for _, mode := range []string{"on-confirm", "on-publish"} {
		from, to := newSite(t, b, "from-"+mode), newSite(t, b, "to-"+mode)
		from.Declare("in", fragile)
		from.DeclareExchange("rare", "fanout")
		from.Bind("in", "", "rare")
		from.Bind("in", "#", "news")
		from.PublishAll("rare", "", bt.Texts("first second")...)
		from.tell("a b c")
		deliveries := to.read("#")
		from.change("PUT", "parameters/shovel/VHOST/s", fmt.Sprintf(
			`{"value":{"src-uri":%q,"src-queue":"in","dest-uri":%q,"ack-mode":%q,"reconnect-delay":0.1}}`, from.uri(), to.uri(), mode))
		expectWords(t, deliveries, "a b c")
		from.awaitLink(apitypes.LinkTerminated, "no exchange 'rare'")
		if mode == "on-confirm" { // Without confirms, the new exchange would drop messages until it has its binding.
			to.DeclareExchange("rare", "fanout")
			to.Bind("reader", "", "rare")
			expectWords(t, deliveries, "first second")
			from.awaitLink(apitypes.LinkRunning, "")
		}
	}
}

func TestAShovelKeepsItsMessagesWhileItsDestinationFails(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	line := proxy.Start(t, r.broker.AMQPAddr().String())
	r.Declare("fragile", fragile)
	r.Declare("out", nil)
	r.PublishRange("fragile", 0, 100)
	bt.AddUser(t, r.broker, ".*", "^$", ".*")
	r.put(`"src-queue":"fragile","dest-uri":"amqp://u:u@%s","dest-queue":"out","src-delete-after":100`, line.Address())
	r.await(apitypes.LinkTerminated, "refused for user 'u'")
	line.Break()
	awaitFailures(t, 2, "destination", r.await)
	bt.AddUser(t, r.broker, ".*", ".*", ".*")
	line.Heal()
	bt.ExpectRange(t, r.Subscribe("out"), 0, 100)
	r.awaitDeleted()
}

func TestRestartsOfAWaitingShovelUseUpNoMessage(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	r.Declare("fragile", fragile)
	r.Declare("full", amqp091.Table{"x-max-length": int32(0), "x-overflow": "reject-publish"})
	r.Declare("out", nil)
	r.PublishRange("fragile", 0, 30)
	for i, from := range []string{"amqp://", r.uri(), "amqp://"} {
		r.put(`"src-uri":%q,"src-queue":"fragile","dest-queue":"full","src-consumer-name":"run%d"`, from, i)
		wait.For(t, "the shovel to hold all messages", func() bool {
			q := bt.Request(t, r.broker, bt.Guest, "GET", "queues/%2F/fragile", "", http.StatusOK)
			return strings.Contains(q, fmt.Sprint(`"run`, i)) && strings.Contains(q, `"messages_unacknowledged":30,`)
		})
	}
	r.put(`"src-queue":"fragile","dest-queue":"out"`)
	deliveries := r.Subscribe("out")
	if d := bt.Next(t, deliveries); len(d.Headers) > 0 {
		t.Errorf("the first message has the headers %v, want none", d.Headers)
	}
	bt.ExpectRange(t, deliveries, 1, 30)
}

func TestFederationKeepsItsMessagesWhileItMayNotWrite(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	up.Declare("jobs", fragile)
	up.PublishRange("jobs", 0, 100)
	down.Declare("jobs", nil)
	deliveries := down.Subscribe("jobs")
	bt.AddUser(t, down.broker, "", "", "", "policymaker")
	down.change("PUT", "permissions/VHOST/u", `{"configure":"","write":"^$","read":""}`)
	bt.Request(t, down.broker, "u:u", "PUT", "parameters/federation-upstream/down/source",
		fmt.Sprintf(`{"value":{"uri":%q,"reconnect-delay":1}}`, up.uri()), http.StatusCreated)
	down.putPolicy("^jobs$", `"federation-upstream":"source"`)
	awaitFailures(t, 1, "refused for user 'u'", down.awaitLink)
	down.change("PUT", "permissions/VHOST/u", bt.AllPermissions)
	bt.ExpectRange(t, deliveries, 0, 100)
}
