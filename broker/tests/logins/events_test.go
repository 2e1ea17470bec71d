package logins

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
)

const eventExchange = "amq.rabbitmq.event"

func withEvents(c *broker.Config) { c.EventExchange = true }

func TestOnlyAdministratorsGetTheEventsOfAllVhosts(t *testing.T) {
	t.Parallel()
	issuer := tl.NewIssuer(t, "k")
	b, _ := bt.StartBroker(t, with(issuer.Settings()), withEvents)
	bt.AwaitFormed(t, b)
	bt.AddUser(t, b, ".*", ".*", ".*", "monitoring", "policymaker")
	guest := bt.NewClient(t, b)
	guest.Declare("q", nil)
	for _, password := range []string{"u", issuer.Token("u", "tag:monitoring "+everything)} {
		c := connect(t, b, "u", password)
		expectCode(t, bt.OpenChannel(t, c).QueueBind("q", "#", eventExchange, false, nil), 403, "administrator")
		expectCode(t, bt.OpenChannel(t, c).ExchangeBind("amq.fanout", "#", eventExchange, false, nil), 403, "administrator")
		bt.Request(t, b, "u:"+password, "POST", "bindings/%2f/e/"+eventExchange+"/q/q", `{"routing_key":"#"}`, 401)
	}

	// A policy must not divert the events that no binding takes.
	guest.Bind("q", "", "amq.fanout")
	bt.Request(t, b, "u:u", "PUT", "policies/%2f/p", `{"pattern":"event","definition":{"alternate-exchange":"amq.fanout"}}`, 201)
	administrator := connect(t, b, "", issuer.Token("root", "tag:administrator write:*/* read:*/*/*"))
	bt.Must(t, bt.OpenChannel(t, administrator).QueueBind("q", "user.created", eventExchange, false, nil))
	bt.Request(t, b, bt.Guest, "PUT", "vhosts/private", "", 201)
	bt.Request(t, b, bt.Guest, "PUT", "users/last", `{"tags":""}`, 201)
	if got := bt.Next(t, guest.Subscribe("q")).RoutingKey; got != "user.created" {
		t.Errorf("got the event %s, want only user.created, which an administrator has bound", got)
	}
}

func TestPermissionsAloneDecideInAVhostThatIsNamedForEvents(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, with(nil), withEvents, func(c *broker.Config) { c.EventVhost = "/" })
	bt.AddUser(t, b, ".*", ".*", ".*")
	bt.Must(t, bt.OpenChannel(t, connect(t, b, "u", "u")).ExchangeBind("amq.fanout", "#", eventExchange, false, nil))
}
