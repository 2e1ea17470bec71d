package logins

import (
	"net/url"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
)

func TestOneRightOnAQueueGrantsNoOther(t *testing.T) {
	t.Parallel()
	b, guest := bt.StartWithClient(t)
	guest.Declare("q", nil)
	bt.AddUser(t, b, "", "", "^q$")
	ch := bt.OpenChannel(t, connect(t, b, "u", "u"))
	_, _, err := ch.Get("q", true)
	bt.Must(t, err)
	_, err = ch.QueueDelete("q", false, false, false)
	expectCode(t, err, 403, "configure access to queue 'q'")
}

// An administrator's links reach all vhosts.
func TestAServiceCannotMakeAnAdministratorOfOneVhost(t *testing.T) {
	t.Parallel()
	service := tl.NewService(t, func(kind string, fields url.Values) string {
		if kind == "user" && fields.Get("vhost") == "/" {
			return "allow administrator"
		}
		return tl.Shop(kind, fields)
	})
	b, _ := bt.StartBroker(t, with(service.Settings()))
	bt.ExpectAnswer(t, b, "shop:secret", "GET", "vhosts/%2f/permissions", "", 401, "Not administrator user")
}

func TestTheListOfTracesOmitsForeignVhosts(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.AwaitFormed(t, b)
	bt.AddUser(t, b, ".*", ".*", ".*", "management")
	bt.Request(t, b, bt.Guest, "PUT", "vhosts/other", "{}", 201)
	bt.Request(t, b, bt.Guest, "PUT", "message-traces/other/foreign", "{}", 201)
	bt.ExpectAnswer(t, b, bt.Guest, "GET", "message-traces", "", 200, "foreign")
	if list := bt.Decode[[]any](t, bt.Request(t, b, "u:u", "GET", "message-traces", "", 200)); len(list) > 0 {
		t.Errorf("a user of another vhost gets the traces %v, want none", list)
	}
}

func TestAnAlternateExchangeNeedsTheRightsOfABinding(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.AddUser(t, b, ".*", "^writable$", "^readable$")
	for _, c := range []struct{ name, alternate, refusal string }{
		{"other", "writable", "read access to exchange 'other'"},
		{"readable", "readable", "write access to exchange 'readable'"},
		{"readable", "writable", ""},
	} {
		ch := bt.OpenChannel(t, connect(t, b, "u", "u"))
		err := ch.ExchangeDeclare(c.name, "direct", true, false, false, false, amqp091.Table{"alternate-exchange": c.alternate})
		if c.refusal == "" {
			bt.Must(t, err)
		} else {
			expectCode(t, err, 403, c.refusal)
		}
	}
}
