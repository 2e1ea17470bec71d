package protocol

import (
	"crypto/tls"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func startWeb(t *testing.T, change ...func(*broker.Config)) *broker.Broker {
	t.Parallel()
	b, _ := bt.StartBroker(t, append(change, func(c *broker.Config) { c.WebAMQP = "127.0.0.1:0" })...)
	return b
}

func openOver(t *testing.T, web *bt.WebSocket, o bt.RawOptions) *bt.Raw {
	t.Helper()
	c := bt.NewRaw(t, web)
	c.Open(o)
	c.OpenChannel(1)
	return c
}

func expectWebClose(c *bt.Raw, web *bt.WebSocket) {
	c.T.Helper()
	c.ExpectEnd()
	if !web.IsClosed {
		c.T.Error("the socket has just ended, want a WebSocket's close first")
	}
}

func TestAWebSocketCarriesMessagesWithAndWithoutTLS(t *testing.T) {
	a := testcert.NewAuthority(t)
	server := a.Issue("server")
	b := startWeb(t, func(c *broker.Config) {
		c.AMQPS, c.WebAMQPS = "127.0.0.1:0", "127.0.0.1:0"
		c.TLSCert, c.TLSKey, c.TLSClientCA = server.CertFile, server.KeyFile, a.CAFile // A browser needs no certificate.
	})
	dialPlain := func() *bt.WebSocket { return bt.DialWeb(t, b.Addr("web-amqp"), "") }
	dialSecure := func() *bt.WebSocket {
		secure := bt.ValueOf[*tls.Conn](t)(tls.Dial("tcp", b.Addr("web-amqps").String(), &tls.Config{RootCAs: a.Roots()}))
		return bt.ValueOf[*bt.WebSocket](t)(bt.Upgrade(t, secure, "/ws", ""))
	}
	for i, dial := range []func() *bt.WebSocket{dialPlain, dialSecure} {
		web := dial()
		c := openOver(t, web, bt.RawOptions{FrameMax: 8192})
		c.Declare("q")
		for _, size := range []int{0, 10, 3 << 20} {
			body := strings.Repeat("x", size)
			c.Publish("", "q", body)
			c.ExpectQueue("q", body)
			c.Publish("", "nowhere", body, bt.Mandatory)
			bt.Receive[*amqp.BasicReturn](c, 1)
			if _, got := c.Content(); got != body {
				t.Errorf("%d bytes came back, want %d", len(got), size)
			}
		}
		if largest := slices.Max(web.Sizes); largest > 32<<10 {
			t.Errorf("a message has %d bytes, want at most 32 KiB", largest)
		}
		list := bt.Get[[]apitypes.Connection](t, b, "connections")
		if len(list) != 1 || list[0].Protocol != "Web AMQP 0-9-1" || list[0].TLS != (i == 1) {
			t.Errorf("the connections are %+v, want one of Web AMQP 0-9-1", list)
		}
		c.Send(0, &amqp.ConnectionClose{})
		bt.Receive[*amqp.ConnectionCloseOk](c, 0)
		expectWebClose(c, web)
	}
	bt.Request(t, b, bt.Guest, "GET", "health/checks/protocol-listener/web-amqp", "", 200)
}

func TestAWebSocketsHandshakeChecksThePathAndChoosesASubprotocol(t *testing.T) {
	b := startWeb(t, func(c *broker.Config) { c.Protocols = map[string]string{"web_amqp.ws_path": "/ws/amqp"} })
	upgrade := func(path, offer string) (*bt.WebSocket, error) {
		return bt.Upgrade(t, bt.ValueOf[net.Conn](t)(net.Dial("tcp", b.Addr("web-amqp").String())), path, "", strings.Fields(offer)...)
	}
	if _, err := upgrade("/ws", ""); err != ws.StatusError(404) {
		t.Errorf("another path gave %v, want 404", err)
	}
	for offer, want := range map[string]string{"": "", "other amqp": "amqp", "AMQPWSB10": "AMQPWSB10"} {
		web, err := upgrade("/ws/amqp", offer)
		if err != nil || web.Subprotocol != want {
			t.Fatalf("the offer %q gave %q and %v, want %q", offer, web.Subprotocol, err, want)
		}
		openOver(t, web, bt.RawOptions{})
	}
}

func TestOnlyPagesOfLocalhostLogInAsGuest(t *testing.T) {
	b := startWeb(t)
	bt.AddUser(t, b, "", "", "")
	openOver(t, bt.DialWeb(t, b.Addr("web-amqp"), "http://localhost:3000"), bt.RawOptions{})
	openOver(t, bt.DialWeb(t, b.Addr("web-amqp"), "https://example.com"), bt.RawOptions{User: "u", Password: "u"})
	web := bt.DialWeb(t, b.Addr("web-amqp"), "https://example.com")
	c := bt.NewRaw(t, web)
	c.Login(bt.RawOptions{Capabilities: amqp.Table{"authentication_failure_close": true}})
	if refusal := bt.Receive[*amqp.ConnectionClose](c, 0); refusal.ReplyCode != 403 {
		t.Errorf("got %+v, want 403", refusal)
	}
	expectWebClose(c, web)
}

func TestEachWebSocketChecksOriginsAndAnswersACloseBeforeTheLogin(t *testing.T) {
	b := startWeb(t, func(c *broker.Config) {
		c.WebMQTT, c.WebSTOMP = "127.0.0.1:0", "127.0.0.1:0"
		c.Protocols = map[string]string{
			"web_amqp.allow_origins.1":  "https://web-amqp.example",
			"web_mqtt.allow_origins.1":  "https://web-mqtt.example",
			"web_stomp.allow_origins.1": "https://web-stomp.example",
		}
	})
	for _, listener := range []string{"web-amqp", "web-mqtt", "web-stomp"} {
		t.Run(listener, func(t *testing.T) {
			socket := bt.ValueOf[net.Conn](t)(net.Dial("tcp", b.Addr(listener).String()))
			if _, err := bt.Upgrade(t, socket, "/ws", "https://other.example"); err != ws.StatusError(403) {
				t.Errorf("another site's page got %v, want 403", err)
			}
			web := bt.DialWeb(t, b.Addr(listener), "https://"+listener+".example")
			bt.Must(t, web.WriteFrame(ws.NewCloseFrame(nil)))
			expectWebClose(bt.NewRaw(t, web), web)
		})
	}
}

func TestAWebSocketAnswersPingsAndCloses(t *testing.T) {
	web := bt.DialWeb(t, startWeb(t).Addr("web-amqp"), "")
	bt.Must(t, web.WriteFrame(ws.NewPingFrame([]byte("before"))))
	c := openOver(t, web, bt.RawOptions{})
	for _, piece := range amqp.AppendMethod(nil, 1, &amqp.BasicQos{}) {
		c.Write([]byte{piece})
	}
	bt.Receive[*amqp.BasicQosOk](c, 1)
	bt.Must(t, web.WriteFrame(ws.NewPingFrame([]byte("after"))))
	bt.ValueOf[amqp.Frame](t)(c.Reader.Next()) // The pong comes with a heartbeat.
	if want := []string{"before", "after"}; !slices.Equal(web.Pongs, want) {
		t.Errorf("got the pongs %q, want %q", web.Pongs, want)
	}
	bt.Must(t, web.WriteFrame(ws.NewCloseFrame(nil)))
	expectWebClose(c, web)
}

// A browser keeps its socket open until the broker answers its close.
func TestABlockedWebSocketLivesByItsHeartbeatsUntilItCloses(t *testing.T) {
	b := startWeb(t)
	web := bt.DialWeb(t, b.Addr("web-amqp"), "")
	c, other := openOver(t, web, bt.RawOptions{Heartbeat: 1}), bt.OpenChannelRaw(t, b.AMQPAddr().String())
	c.Declare("q", bt.DurableQueue)
	c.Publish("", "q", "held")
	c.Get("q")
	bt.Request(t, b, bt.Guest, "PUT", "broker/settings", `{"disk_free_limit":{"bytes":1000000000000000000}}`, 204)
	c.Publish("", "q", "late")
	bt.Receive[*amqp.ConnectionBlocked](c, 0)
	for began := time.Now(); time.Since(began) < 4*time.Second; {
		if !nextIsHeartbeat(t, c) {
			t.Fatal("the broker has closed the socket, want it open")
		}
		c.Write(amqp.AppendHeartbeat(nil))
	}

	patient := bt.DialWeb(t, b.Addr("web-amqp"), "") // Without heartbeats, only its close can end it.
	leaving := openOver(t, patient, bt.RawOptions{})
	bt.Must(t, web.WriteFrame(ws.NewCloseFrame(nil)))
	bt.Call[*amqp.BasicConsumeOk](leaving, &amqp.BasicConsume{Queue: "q"})
	leaving.Delivery()
	leaving.Publish("", "nowhere", "")
	bt.Receive[*amqp.ConnectionBlocked](leaving, 0)
	bt.Must(t, patient.WriteFrame(ws.NewCloseFrame(nil)))
	bt.Call[*amqp.BasicConsumeOk](other, &amqp.BasicConsume{Queue: "q"})
	expectDelivery := func(want string) {
		t.Helper()
		if _, body := other.Delivery(); body != want {
			t.Fatalf("got %q, want %q", body, want)
		}
	}
	expectDelivery("held")
	bt.Request(t, b, bt.Guest, "PUT", "broker/settings", `{"disk_free_limit":{"bytes":1}}`, 204)
	expectDelivery("late")
}
