package stomp

import (
	"crypto/tls"
	"net/http"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

const asU = "login:u passcode:u"

// expectListed checks what the API says about a client: its user, vhost, protocol and mechanism.
func (b served) expectListed(c *stomptest.Client, want string) {
	b.t.Helper()
	got := "nothing"
	for _, d := range b.connections() {
		if strings.HasPrefix(d.Name, c.Socket.LocalAddr().String()+" ") {
			got = strings.Join([]string{d.User, d.Vhost, d.Protocol, d.AuthMechanism}, " ")
		}
	}
	if got != want {
		b.t.Errorf("the API lists %s, want %s", got, want)
	}
}

func TestARefusedLoginEndsTheConnection(t *testing.T) {
	b := start(t)
	bt.AddUser(t, b.Broker, "", "", "")
	b.put("vhosts/other", "")
	for head, want := range map[string]string{
		"CONNECT login:guest passcode:no":           "Access refused for user 'guest'",
		"CONNECT login:u":                           "Access refused for user 'u'",
		"CONNECT host:other " + asU:                 "Bad CONNECT",
		"CONNECT k:" + strings.Repeat("x", 16<<10):  "longer than 16384 bytes",
		"SEND destination:/queue/q":                 "log in using CONNECT first",
		"SEND destination:q content-length:1000000": "longer than 16384 bytes",
	} {
		for _, c := range []*stomptest.Client{b.dial(), b.dialWeb(nil)} {
			c.Send(head)
			expectFatal(c, want)
		}
	}
}

func TestPermissionsApply(t *testing.T) {
	b := start(t)
	fill(b.login(), "1")
	bt.AddUser(t, b.Broker, "^stomp-", `^(stomp-.*|amq\.topic|amq\.default)$`, `^(stomp-.*|amq\.topic)$`)
	b.put("topic-permissions/%2f/u", `{"exchange":"amq.topic","write":"^mine","read":"^mine"}`)
	c := b.login(asU)
	c.Do("SUBSCRIBE id:s destination:/topic/mine")
	c.Send("SEND destination:/topic/mine", "x")
	c.Expect("MESSAGE", "x")
	for _, head := range []string{
		"SEND destination:/queue/new", "SEND destination:/exchange/amq.direct/k", "SEND destination:/topic/other",
		"SEND destination:/topic/mine reply-to:/temp-queue/a", "SUBSCRIBE destination:/amq/queue/q", "SUBSCRIBE destination:/topic/other",
		"SUBSCRIBE destination:/exchange/amq.fanout", "SUBSCRIBE destination:/topic/mine x-queue-name:q durable:true auto-delete:false",
	} {
		c := b.login(asU)
		c.Send(head + " id:s receipt:r")
		c.Expect("ERROR message:access_refused receipt-id:r")
		c.ExpectEnd()
	}
	c.Send("SEND destination:/topic/mine user-id:guest")
	expectFatal(c, "user_id")
	b.awaitQueues(1)
}

// See rabbitmq/rabbitmq-server 17202.
func TestUnsubscribeDeletesOnlyItsOwnQueueAndNeedsTheRight(t *testing.T) {
	b := start(t)
	c := b.login()
	fill(c, "1")
	c.Do("SUBSCRIBE id:q destination:/queue/q ack:client")
	held := c.Expect("MESSAGE")
	c.Do("SUBSCRIBE id:s destination:/topic/t durable:true auto-delete:false")
	c.Do("UNSUBSCRIBE id:s durable:true x-queue-name:q")
	b.awaitQueues(1)
	c.Do("ACK" + idOf(held))
	b.awaitMessages("q", 0, 0)

	bt.AddUser(t, b.Broker, ".*", ".*", ".*")
	c = b.login(asU)
	c.Do("SUBSCRIBE id:s destination:/topic/t durable:true auto-delete:false")
	bt.AddUser(t, b.Broker, "", ".*", ".*")
	c.Send("UNSUBSCRIBE id:s durable:true")
	expectFatal(c, "access_refused")
	b.awaitQueues(2)
}

func TestRevokedRightsReachOpenConnections(t *testing.T) {
	b := start(t)
	bt.AddUser(t, b.Broker, ".*", ".*", ".*")
	reader, writer, idle := b.login(asU), b.login(asU), b.login(asU)
	fill(writer, "1")
	bt.AddUser(t, b.Broker, ".*", "", "")
	reader.Send("SUBSCRIBE id:s destination:/queue/q")
	expectFatal(reader, "access_refused")
	writer.Send("SEND destination:/queue/q")
	expectFatal(writer, "access_refused")
	bt.Request(t, b.Broker, bt.Guest, "DELETE", "users/u", "", 204)
	expectFatal(idle, "connection_forced")
}

func TestLimitsApply(t *testing.T) {
	b := start(t)
	b.put("vhost-limits/%2f/max-connections", `{"value":1}`)
	for range 20 { // The receipt of DISCONNECT means that the place is free.
		b.login().Do("DISCONNECT")
	}
	c, second := b.login(), b.dial()
	second.Send("CONNECT")
	expectFatal(second, "limit (1) is reached")

	b.put("user-limits/guest/max-channels", `{"value":2}`)
	for range 3 {
		c.Do("SUBSCRIBE id:s destination:/queue/q")
		c.Do("UNSUBSCRIBE id:s")
	}
	c.Do("SUBSCRIBE id:s destination:/queue/q")
	c.Send("BEGIN transaction:t")
	expectFatal(c, "(2)")

	bt.Request(t, b.Broker, bt.Guest, "DELETE", "vhost-limits/%2f/max-connections", "", 204)
	b.put("vhost-limits/%2f/max-queues", `{"value":1}`)
	c = b.login()
	c.Send("SEND destination:/queue/second")
	expectFatal(c, "limit")
}

func TestTLSAndCertificateLogins(t *testing.T) {
	for setting, want := range map[string]string{"true": "CN=client / STOMP 1.2 EXTERNAL", "false": "guest / STOMP 1.2 PLAIN"} {
		t.Run(setting, func(t *testing.T) {
			a := testcert.NewAuthority(t)
			server := a.Issue("server")
			b := start(t, settings("stomp.ssl_cert_login="+setting), func(c *broker.Config) {
				c.STOMPS, c.WebSTOMPS, c.TLSCert, c.TLSKey, c.TLSClientCA = "127.0.0.1:0", "127.0.0.1:0", server.CertFile, server.KeyFile, a.CAFile
			})
			b.put("users/CN=client", `{"password":"unused","tags":""}`)
			b.put("permissions/%2f/CN=client", bt.AllPermissions)
			dial := func(listener string, certificates ...tls.Certificate) *stomptest.Client {
				socket, err := tls.Dial("tcp", b.Addr(listener).String(), &tls.Config{RootCAs: a.Roots(), Certificates: certificates})
				bt.Must(t, err)
				return stomptest.New(t, socket)
			}
			b.expectListed(dial("stomps", a.Issue("client").TLS).Login(), want)
			b.expectListed(dial("stomps", a.Issue("client").TLS).Login("login:guest"), "guest / STOMP 1.2 PLAIN")
			if _, err := dial("stomps").Read(); err == nil || !strings.Contains(err.Error(), "certificate required") {
				t.Errorf("a client without a certificate got %v, want a refusal", err)
			}
			web := dial("web-stomps")
			_, err := web.Upgrade("/ws", nil)
			bt.Must(t, err)
			fill(web.Login(), "1")
			web.Do("DISCONNECT")
			web.ExpectEnd()
		})
	}
}

func TestSettingsChangeTheDefaults(t *testing.T) {
	b := start(t, settings("stomp.default_user=u stomp.default_pass=u stomp.default_vhost=v stomp.default_topic_exchange=amq.direct stomp.hide_server_info=true"))
	bt.AddUser(t, b.Broker, "", "", "")
	b.put("vhosts/v", "")
	b.put("permissions/v/u", bt.AllPermissions)
	c := b.dial()
	c.Send("STOMP accept-version:1.0,1.1")
	if f := c.Expect("CONNECTED version:1.1"); f.Get("server") != "" {
		t.Errorf("got %v, want no header server", f)
	}
	b.expectListed(c, "u v STOMP 1.1 PLAIN")
	c.Do("SUBSCRIBE id:s destination:/topic/k")
	c.Send("SEND destination:/exchange/amq.direct/k")
	c.Expect("MESSAGE destination:/topic/k")
	b.expectListed(b.dialWeb(nil).Login("login:guest passcode:guest host:/"), "guest / Web STOMP 1.2 PLAIN")
}

func TestImplicitConnect(t *testing.T) {
	b := start(t, settings("stomp.implicit_connect=true"))
	body := strings.Repeat("x", 100_000)
	for _, head := range []string{"SEND", "\r\nSEND\r content-length:100000"} {
		c := b.dial()
		c.Send(head+" destination:/queue/q receipt:r", body)
		c.Expect("CONNECTED version:1.0")
		c.Expect("RECEIPT receipt-id:r")
	}
	b.amqp().ExpectQueue("q", body+" "+body)
	b.expectListed(b.login(), "guest / STOMP 1.2 PLAIN")

	c := b.dial() // No limit counts the memory of a client that has not logged in.
	c.Send("CONNECT", body)
	expectFatal(c, "longer than 16384 bytes")
}

func TestAProxyNamesTheClient(t *testing.T) {
	b := start(t, settings("stomp.proxy_protocol=true web_stomp.proxy_protocol=true"), func(c *broker.Config) { c.ProxyFrom = []string{"127.0.0.1"} })
	plain, web := b.dial(), stomptest.Dial(t, b.Addr("web-stomp").String())
	const header = "PROXY TCP4 192.0.2.1 127.0.0.1 1000 2000\r\n"
	bt.Must(t, plain.Write(header))
	bt.Must(t, web.Write(header))
	_, err := web.Upgrade("/ws", nil)
	bt.Must(t, err)
	for _, c := range []*stomptest.Client{plain, web} {
		c.Send("CONNECT")
		expectFatal(c, "Access refused for user 'guest'")
	}
}

func TestTheHeaderAuthorizationCountsOnlyIfEnabled(t *testing.T) {
	for setting, user := range map[string]string{"true": "u", "false": "guest"} {
		t.Run(setting, func(t *testing.T) {
			b := start(t, settings("web_stomp.use_http_auth="+setting))
			bt.AddUser(t, b.Broker, "", "", "")
			header := http.Header{"Authorization": {"Basic dTp1"}}
			b.expectListed(b.dialWeb(header).Login(), user+" / Web STOMP 1.2 PLAIN")
			b.expectListed(b.dialWeb(header).Login("login:guest"), "guest / Web STOMP 1.2 PLAIN")
		})
	}
}

func TestOnlyPagesOfLocalhostLogInAsGuest(t *testing.T) {
	b := start(t)
	bt.AddUser(t, b.Broker, "", "", "")
	for _, origin := range []string{"http://localhost:3000", "https://127.0.0.1", "http://[::1]:80", "file://"} {
		b.dialWeb(http.Header{"Origin": {origin}}).Login()
	}
	for _, origin := range []string{"https://example.com", "http://localhost.example.com", "null"} {
		header := http.Header{"origin": {origin}}
		b.dialWeb(header).Login(asU)
		c := b.dialWeb(header)
		c.Send("CONNECT")
		expectFatal(c, "Access refused for user 'guest'")
	}
}
