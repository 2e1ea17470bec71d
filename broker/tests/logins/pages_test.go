package logins

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/gobwas/ws"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

// The brokers of these tests are addressed as "broker", so that is the host of their own pages.
const ownPage, localPage, otherPage = "http://broker:15670", "http://localhost:3000", "https://other.example"

// openPage opens a WebSocket as a browser would that has saved the password of the user "u".
func openPage(t *testing.T, socket net.Conn, origin string) *bt.WebSocket {
	t.Helper()
	t.Cleanup(func() { socket.Close() })
	dialer := ws.Dialer{Header: ws.HandshakeHeaderHTTP(http.Header{"Origin": {origin}, "Authorization": {"Basic dTp1"}})}
	_, _, err := dialer.Upgrade(socket, &url.URL{Scheme: "ws", Host: "broker:15674", Path: "/ws"})
	bt.Must(t, err)
	return &bt.WebSocket{Conn: socket}
}

// pageLogin reports whether a login gets in over an open WebSocket.
type pageLogin func(*testing.T, *bt.WebSocket) bool

func bySTOMP(headers string) pageLogin {
	return func(t *testing.T, web *bt.WebSocket) bool {
		bt.ValueOf[int](t)(web.Write([]byte("CONNECT" + strings.ReplaceAll(headers, " ", "\n") + "\n\n\x00")))
		header := bt.ValueOf[ws.Header](t)(ws.ReadHeader(web.Conn))
		answer := make([]byte, header.Length)
		bt.ValueOf[int](t)(io.ReadFull(web.Conn, answer))
		return strings.HasPrefix(string(answer), "CONNECTED")
	}
}

// byMQTT sends a CONNECT of version 3.1.1 without a login.
func byMQTT(t *testing.T, web *bt.WebSocket) bool {
	bt.ValueOf[int](t)(web.Write([]byte("\x10\x0c\x00\x04MQTT\x04\x02\x00\x00\x00\x00")))
	connack := make([]byte, 4)
	return bt.ValueOf[int](t)(web.Read(connack)) == 4 && connack[3] == 0
}

func byAMQP10(mechanism amqp10.SASLType) pageLogin {
	return func(t *testing.T, web *bt.WebSocket) bool {
		c, err := amqp10.NewConn(t.Context(), web, &amqp10.ConnOptions{SASLType: mechanism})
		if err == nil {
			c.Close()
		}
		return err == nil
	}
}

func TestAnotherSitesPageNeedsALoginOfItsOwn(t *testing.T) {
	t.Parallel()
	ca := testcert.NewAuthority(t)
	own, client := ca.Issue("broker"), ca.Issue("u")
	anonymous := map[string]string{"anonymous_login_user": "u", "anonymous_login_pass": "u", "stomp.default_user": "u", "stomp.default_pass": "u"}
	certified := map[string]string{"mqtt.ssl_cert_login": "true", "stomp.ssl_cert_login": "true"}
	for _, c := range []struct {
		name, protocol string
		settings       map[string]string
		login          pageLogin
		isOwn          bool
	}{
		{"a password", "stomp", nil, bySTOMP(" login:u passcode:u"), true},
		{"the default user's password", "stomp", anonymous, bySTOMP(" login:u passcode:u"), true},
		{"guest", "stomp", nil, bySTOMP(" login:guest passcode:guest"), false},
		{"guest", "amqp", nil, byAMQP10(amqp10.SASLTypePlain("guest", "guest")), false},
		{"a saved password", "stomp", map[string]string{"web_stomp.use_http_auth": "true"}, bySTOMP(" passcode:x"), false},
		{"the default user's name", "stomp", anonymous, bySTOMP(" login:u"), false},
		{"no login", "stomp", anonymous, bySTOMP(""), false},
		{"no login", "mqtt", anonymous, byMQTT, false},
		{"no login", "amqp", anonymous, byAMQP10(amqp10.SASLTypeAnonymous()), false},
		{"a certificate", "stomp", certified, bySTOMP(" passcode:x"), false},
		{"a certificate", "mqtt", certified, byMQTT, false},
		{"a certificate", "amqp", nil, byAMQP10(amqp10.SASLTypeExternal("")), false},
	} {
		t.Run(c.name+" over "+c.protocol, func(t *testing.T) {
			t.Parallel()
			logins := map[string]string{"auth_mechanisms.1": "EXTERNAL", "auth_mechanisms.2": "PLAIN", "auth_mechanisms.3": "ANONYMOUS"}
			logins["ssl_cert_login_from"] = "common_name"
			b, _ := bt.StartBroker(t, with(logins), func(config *broker.Config) {
				config.WebAMQPS, config.WebMQTTS, config.WebSTOMPS = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
				config.TLSCert, config.TLSKey, config.Protocols = own.CertFile, own.KeyFile, c.settings
				section := "web_" + c.protocol + ".ssl."
				config.TLSOptions = map[string]string{section + "verify": "verify_peer", section + "cacertfile": ca.CAFile}
				config.RemoteGuest = true
			})
			bt.AddUser(t, b, ".*", ".*", ".*")
			browser := &tls.Config{RootCAs: ca.Roots(), Certificates: []tls.Certificate{client.TLS}}
			for origin, want := range map[string]bool{ownPage: true, localPage: true, otherPage: c.isOwn} {
				socket := bt.ValueOf[*tls.Conn](t)(tls.Dial("tcp", b.Addr("web-"+c.protocol+"s").String(), browser))
				if got := c.login(t, openPage(t, socket, origin)); got != want {
					t.Errorf("a page of %s gets in: got %t, want %t", origin, got, want)
				}
			}
		})
	}
}

func TestGuestLogsInFromAnotherSitesPageOnlyIfASettingAsksForIt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, listed, origin, password string
		remoteGuest, want              bool
	}{
		{"a listed page", otherPage, otherPage, "guest", true, true},
		{"all pages listed", "*", otherPage, "guest", true, true},
		{"a changed password", "", otherPage, "secret", true, true},
		{"a sandbox", "", "null", "guest", true, false},
		{"a name that begins like the broker's", "", "http://broker.other.example", "guest", true, false},
		{"a listed page without remote guest", otherPage, otherPage, "guest", false, false},
		{"a name that resolves to loopback", "", ownPage, "guest", false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			b, _ := bt.StartBroker(t, with(nil), func(config *broker.Config) {
				config.WebSTOMP, config.RemoteGuest = "127.0.0.1:0", c.remoteGuest
				if c.listed != "" {
					config.Protocols = map[string]string{"web_stomp.allow_origins.1": c.listed}
				}
			})
			bt.Request(t, b, bt.Guest, "PUT", "users/guest", `{"tags":"administrator","password":"`+c.password+`"}`, 204)
			socket := bt.ValueOf[net.Conn](t)(net.Dial("tcp", b.Addr("web-stomp").String()))
			if got := bySTOMP(" login:guest passcode:"+c.password)(t, openPage(t, socket, c.origin)); got != c.want {
				t.Errorf("guest gets in: got %t, want %t", got, c.want)
			}
		})
	}
}

func TestGuestOpensNoWebSocketThroughAProxy(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, with(nil), func(config *broker.Config) { config.WebSTOMP = "127.0.0.1:0" })
	for _, c := range []struct {
		host, client string
		want         bool
	}{
		{"localhost", "127.0.0.1", true},
		{"localhost", "203.0.113.5", false},
		{"mq.example.com", "127.0.0.1", false},
	} {
		socket := bt.ValueOf[net.Conn](t)(net.Dial("tcp", b.Addr("web-stomp").String()))
		t.Cleanup(func() { socket.Close() })
		dialer := ws.Dialer{Header: ws.HandshakeHeaderHTTP(http.Header{"X-Forwarded-For": {c.client}})}
		_, _, err := dialer.Upgrade(socket, &url.URL{Scheme: "ws", Host: c.host, Path: "/ws"})
		bt.Must(t, err)
		if got := bySTOMP(" login:guest passcode:guest")(t, &bt.WebSocket{Conn: socket}); got != c.want {
			t.Errorf("guest from %s gets in at %s: got %t, want %t", c.client, c.host, got, c.want)
		}
	}
}
