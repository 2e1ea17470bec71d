package amqp10

import (
	"slices"
	"strings"
	"testing"

	azure "github.com/Azure/go-amqp"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func overWebSocket(c *broker.Config) { c.WebAMQP = "127.0.0.1:0" }

func TestAWebSocketCarriesMessages(t *testing.T) {
	b, _, _ := start(t, overWebSocket)
	web := bt.DialWeb(t, b.Addr("web-amqp"), "http://localhost")
	options := &azure.ConnOptions{SASLType: azure.SASLTypeAnonymous(), MaxFrameSize: 65535}
	connection := bt.ValueOf[*azure.Conn](t)(azure.NewConn(t.Context(), web, options))
	session := bt.ValueOf[*azure.Session](t)(connection.NewSession(t.Context(), nil))
	sender := bt.ValueOf[*azure.Sender](t)(session.NewSender(t.Context(), "/queues/q", nil))
	receiver := bt.ValueOf[*azure.Receiver](t)(session.NewReceiver(t.Context(), "/queues/q", nil))
	for _, body := range []string{"small", strings.Repeat("x", 3<<20)} {
		bt.Must(t, sender.Send(t.Context(), message(body), nil))
		got := bt.ValueOf[*azure.Message](t)(receiver.Receive(t.Context(), nil))
		if string(got.GetData()) != body {
			t.Errorf("got %d bytes, want the %d that were sent", len(got.GetData()), len(body))
		}
		bt.Must(t, receiver.AcceptMessage(t.Context(), got))
	}
	list := bt.Get[[]apitypes.Connection](t, b, "connections")
	if !slices.ContainsFunc(list, func(c apitypes.Connection) bool { return c.Protocol == "Web AMQP 1-0" }) {
		t.Errorf("the connections are %+v, want one of Web AMQP 1-0", list)
	}
	bt.Must(t, connection.Close())
	if web.Sizes[0] != 8 || slices.Max(web.Sizes) > 65535 {
		t.Errorf("the messages have the sizes %v, want the protocol header alone, and none above the frame size", web.Sizes)
	}
}

func TestAForeignPageIsNotAnonymouslyGuest(t *testing.T) {
	b, _, _ := start(t, overWebSocket)
	web := bt.DialWeb(t, b.Addr("web-amqp"), "https://example.com")
	_, err := azure.NewConn(t.Context(), web, &azure.ConnOptions{SASLType: azure.SASLTypeAnonymous()})
	if err == nil || !strings.Contains(err.Error(), "SASL") {
		t.Errorf("the login gave %v, want a refusal of SASL", err)
	}
}
