package amqp10

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	azure "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

func TestAddressesOfVersion1(t *testing.T) {
	_, old, c := start(t)
	old.Bind("q", "k", "amq.direct")
	for target, subject := range map[string]string{"q": "", "/queue/q": "", "/amq/queue/q": "", "/queue": "q", "/exchange/amq.direct/k": "", "/exchange/amq.direct": "k"} {
		c.send(target, &azure.Message{Properties: &azure.MessageProperties{Subject: &subject}, Data: [][]byte{[]byte(target)}})
		old.ExpectQueue("q", target)
	}
	c.send("/queue/new", message("declared"))
	c.expectBodies(c.receiver("new", azure.ReceiverOptions{}), "declared")
	r := c.receiver("/topic/a.*", azure.ReceiverOptions{})
	c.send("/topic/a.b", message("bound"))
	c.expectBodies(r, "bound")
	_, err := c.NewReceiver(c.context(), "/amq/queue/none", nil)
	expectCondition(t, err, azure.ErrCondNotFound)
	_, err = c.NewReceiver(c.context(), "/exchanges/amq.topic/a", nil)
	expectCondition(t, err, azure.ErrCondInvalidField)
}

func TestADynamicQueueLastsAsLongAsItsLink(t *testing.T) {
	b, _, c := start(t)
	s := bt.ValueOf[*azure.Sender](t)(c.NewSender(c.context(), "", &azure.SenderOptions{DynamicAddress: true}))
	c.sendRange(s, 1, 1)
	c.expectRange(c.receiver(s.Address(), azure.ReceiverOptions{}), 1, 1)
	r, other := c.receiver("", azure.ReceiverOptions{DynamicAddress: true}), connect(t, b, azure.ConnOptions{})
	other.send(r.Address(), message("m"))
	c.expectBodies(r, "m")
	_, err := other.NewReceiver(c.context(), r.Address(), nil)
	expectCondition(t, err, azure.ErrCondResourceLocked)
	bt.Must(t, s.Close(c.context()))
	bt.AwaitDeleted(t, b, strings.TrimPrefix(s.Address(), "/queues/"))
	bt.Must(t, c.Close(c.context()))
	bt.AwaitDeleted(t, b, strings.TrimPrefix(r.Address(), "/queues/"))
}

func TestDirectRepliesCrossProtocols(t *testing.T) {
	b, old, c := start(t)
	r := c.receiver("", azure.ReceiverOptions{
		DynamicAddress: true, SourceCapabilities: []string{"rabbitmq:volatile-queue"}, RequestedSenderSettleMode: azure.SenderSettleModeSettled.Ptr(),
	})
	c.send("/queues/q", &azure.Message{Properties: &azure.MessageProperties{ReplyTo: new(r.Address())}})
	old.Send("", bt.Next(t, old.Subscribe("q")).ReplyTo, amqp091.Publishing{Body: []byte("reply")})
	c.expectBodies(r, "reply")

	old.Declare("w", nil)
	requester := bt.Requester(t, b.AMQPAddr().String())
	requester.Publish("", "w", "request", bt.WantsReply)
	c.send(*c.next(c.receiver("/queues/w", azure.ReceiverOptions{})).Properties.ReplyTo, message("reply"))
	if _, body := requester.Delivery(); body != "reply" {
		t.Errorf("got %q, want the reply", body)
	}
}

func TestTheAnswerListsTheFiltersThatApply(t *testing.T) {
	_, old, c := start(t)
	old.Declare("s", stream)
	for n, body := range []string{"zero", "one", "two", "three"} {
		c.send("/queues/s", &azure.Message{
			Data: [][]byte{[]byte(body)}, Properties: &azure.MessageProperties{Subject: &body}, ApplicationProperties: map[string]any{"n": n},
			Annotations: azure.Annotations{"x-stream-filter-value": body},
		})
	}
	from := azure.NewLinkFilter("rabbitmq:stream-offset-spec", 0, uint64(1))
	for _, f := range []struct {
		name    string
		code    uint64
		value   any
		applies bool
		first   string
	}{
		{"rabbitmq:stream-filter", 0, "three", true, "three"},
		{"properties", 0x173, map[azure.Symbol]any{"subject": "&p:th"}, true, "three"},
		{"application", 0x174, map[string]any{"n": 2}, true, "two"},
		{"sql", 0x120, "n % 2 = 0", true, "two"},
		{"invalid", 0x120, "n %", false, ""},
		{"unknown", 0x999, "n", false, ""},
		{"rabbitmq:stream-filtre", 0, "three", false, ""},
	} {
		r := c.receiver("/queues/s", azure.ReceiverOptions{Filters: []azure.LinkFilter{from, azure.NewLinkFilter(f.name, f.code, f.value)}})
		if got := r.LinkSourceFilterValue(f.name); (got != nil) != f.applies {
			t.Errorf("%s: the answer has %v, want the filter there: %t", f.name, got, f.applies)
		}
		if f.applies {
			c.expectBodies(r, f.first)
			continue
		}
		_, err := r.Receive(c.context(), nil)
		testsupport.ExpectText(t, "the end of the link", fmt.Sprint(err), "the filter \""+f.name)
	}
}

func TestAMissingPermissionEndsTheSession(t *testing.T) {
	b, old, _ := start(t)
	bt.AddUser(t, b, "^$", "^amq.direct$", "^$")
	sender := func(c client, target string, m *azure.Message) error {
		s, err := c.NewSender(c.context(), target, nil)
		if err != nil {
			return err
		}
		return s.Send(c.context(), m, nil)
	}
	for name, try := range map[string]func(client) error{
		"consume": func(c client) error { _, err := c.NewReceiver(c.context(), "/queues/q", nil); return err },
		"publish": func(c client) error { return sender(c, "/queues/q", message("m")) },
		"declare": func(c client) error { return sender(c, "/queue/new", message("m")) },
		"relay": func(c client) error {
			return sender(c, "", &azure.Message{Properties: &azure.MessageProperties{To: new("/queues/q")}})
		},
		"manage": func(c client) error { _, _, err := c.manager().try("DELETE", "/queues/q", nil); return err },
	} {
		t.Run(name, func(t *testing.T) {
			expectCondition(t, try(connect(t, b, azure.ConnOptions{SASLType: azure.SASLTypePlain("u", "u")})), azure.ErrCondUnauthorizedAccess)
		})
	}
	old.ExpectReady("q", 0)
}

func TestOtherRefusalsEndOnlyTheLink(t *testing.T) {
	b, old, c := start(t)
	forged := &azure.Message{Properties: &azure.MessageProperties{UserID: []byte("other")}}
	expectCondition(t, c.sender("/queues/q").Send(c.context(), forged, nil), azure.ErrCondUnauthorizedAccess)
	bt.Request(t, b, "guest:guest", "PUT", "vhost-limits/%2F/max-queues", `{"value":1}`, 204)
	for target, want := range map[string]azure.ErrCond{
		"/exchanges/amq.rabbitmq.trace": azure.ErrCondUnauthorizedAccess,
		"/exchanges/amq.default/q":      azure.ErrCondInvalidField,
		"/queue/new":                    azure.ErrCondResourceLimitExceeded,
	} {
		_, err := c.NewSender(c.context(), target, nil)
		expectCondition(t, err, want)
	}
	c.send("/queues/q", message("m"))
	old.ExpectReady("q", 1)
}

func TestLogins(t *testing.T) {
	t.Parallel()
	ca := testcert.NewAuthority(t)
	own := ca.Issue("broker")
	b, address := bt.StartBroker(t, func(c *broker.Config) {
		c.AMQPS, c.TLSCert, c.TLSKey, c.TLSClientCA, c.TLSClientOptional = "127.0.0.1:0", own.CertFile, own.KeyFile, ca.CAFile, true
		c.Logins = map[string]string{"auth_mechanisms.1": "EXTERNAL", "auth_mechanisms.2": "PLAIN", "auth_mechanisms.3": "ANONYMOUS", "ssl_cert_login_from": "common_name"}
		c.Protocols = map[string]string{"anonymous_login_user": "none"}
	})
	bt.AddUser(t, b, ".*", ".*", ".*")
	for name, c := range map[string]struct {
		certificate tls.Certificate
		options     azure.ConnOptions
		want        bool
	}{
		"a certificate":    {ca.Issue("u").TLS, azure.ConnOptions{SASLType: azure.SASLTypeExternal("")}, true},
		"no certificate":   {options: azure.ConnOptions{SASLType: azure.SASLTypeExternal("")}},
		"a password":       {options: azure.ConnOptions{SASLType: azure.SASLTypePlain("u", "u"), HostName: "vhost:/"}, want: true},
		"a wrong password": {options: azure.ConnOptions{SASLType: azure.SASLTypePlain("u", "wrong")}},
		"a missing vhost":  {options: azure.ConnOptions{SASLType: azure.SASLTypePlain("u", "u"), HostName: "vhost:none"}},
		"anonymous":        {options: azure.ConnOptions{SASLType: azure.SASLTypeAnonymous()}},
	} {
		c.options.TLSConfig = &tls.Config{
			RootCAs: ca.Roots(), ServerName: "127.0.0.1", GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.certificate, nil },
		}
		conn, err := azure.Dial(t.Context(), "amqps://"+b.AMQPSAddr().String(), &c.options)
		if err == nil {
			_, err = conn.NewSession(t.Context(), nil)
			conn.Close()
		}
		if (err == nil) != c.want {
			t.Errorf("%s: got %v, want a session: %t", name, err, c.want)
		}
	}

	socket := bt.ValueOf[net.Conn](t)(net.Dial("tcp", address))
	defer socket.Close()
	socket.SetDeadline(time.Now().Add(bt.Timeout))
	bt.ValueOf[int](t)(io.WriteString(socket, wire.ProtocolHeader))
	if answer, err := io.ReadAll(socket); err != nil || string(answer) != wire.SASLHeader {
		t.Errorf("a client without SASL got %q and %v, want the header of SASL", answer, err)
	}
}

func TestADetachCountsNoFailure(t *testing.T) {
	_, old, c := start(t)
	old.Declare("w", amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 1, "x-single-active-consumer": true})
	c.sendRange(c.sender("/queues/w"), 1, 5)
	r := c.receiver("/queues/w", azure.ReceiverOptions{Credit: 2})
	for range 4 {
		for _, want := range []string{"1", "2"} {
			if m := c.next(r); string(m.GetData()) != want || (m.Header != nil && m.Header.DeliveryCount != 0) {
				t.Fatalf("got %q with %+v, want %s with a count of 0", m.GetData(), m.Header, want)
			}
		}
		next := c.receiver("/queues/w", azure.ReceiverOptions{Credit: 2})
		bt.Must(t, r.Close(c.context()))
		r = next
	}
	c.expectRange(r, 1, 5)
}

func TestTheAPIListsAConnectionsLimits(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Heartbeat = 50 * time.Second })
	connect(t, b, azure.ConnOptions{ContainerID: "app", MaxFrameSize: 4096})
	list := bt.Get[[]apitypes.Connection](t, b, "connections")
	if len(list) != 1 || list[0].ContainerID != "app" || list[0].FrameMax != 4096 || list[0].ChannelMax != 63 || list[0].Timeout != 50 {
		t.Errorf("got %+v, want the container app with frames of 4096 bytes, channels up to 63 and a timeout of 50 s", list)
	}
	if found := bt.Get[struct{ Items []any }](t, b, "connections/username/guest?page=1&client_names=true&name=app"); len(found.Items) != 1 {
		t.Errorf("the search for the container id found %v, want the connection", found.Items)
	}
}

func TestASubscriberWithoutCreditIsToldAndDisconnected(t *testing.T) {
	b, old, _ := start(t, func(c *broker.Config) { c.SubscriberLimit = 1 << 20 })
	s := dialRaw(t, b).begin(0, wide)
	s.receiver("/exchange/amq.topic/news", unsettled)
	for range 11 {
		old.PublishAll("amq.topic", "news", amqp091.Publishing{Body: make([]byte, 100_000)})
	}
	s.expectError(wire.Close, "resource-limit-exceeded")
}

func TestASubscriberKeepsAllMessagesOfABurst(t *testing.T) {
	_, old, c := start(t)
	r := c.receiver("/exchange/amq.topic/news", azure.ReceiverOptions{Credit: 1})
	for range 60 {
		old.PublishAll("amq.topic", "news", amqp091.Publishing{Body: make([]byte, 1<<20)})
	}
	for range 60 {
		m := bt.ValueOf[*azure.Message](t)(r.Receive(c.context(), nil))
		bt.Must(t, r.AcceptMessage(c.context(), m))
	}
}

func TestOperatorsFindAConnectionByItsUserAndItsProtocol(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Prometheus = "127.0.0.1:0" })
	bt.Request(t, b, bt.Guest, "PUT", "users/channels", `{"password":"p","tags":""}`, 201) // A route ends with this word too.
	bt.Request(t, b, bt.Guest, "PUT", "permissions/%2f/channels", bt.AllPermissions, 201)
	connect(t, b, azure.ConnOptions{SASLType: azure.SASLTypePlain("channels", "p")})
	bt.ExpectAnswer(t, b, bt.Guest, "GET", "connections/username/channels", "", 200, `"user":"channels"`)
	const series = `rabbitmq_global_consumers{protocol="amqp10"}`
	if _, text := bt.Fetch(t, bt.Guest, "GET", "http://"+b.Addr("prometheus").String()+"/metrics", ""); !strings.Contains(text, series) {
		t.Errorf("want the series %s", series)
	}
	bt.Request(t, b, bt.Guest, "DELETE", "connections/username/channels", "", 204)
}
