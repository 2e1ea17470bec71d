package mqtt

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const asUser = "user=u password=u "

func TestConnectIsRefused(t *testing.T) {
	b := start(t, settings("allow_anonymous=false"))
	bt.AddUser(t, b.Broker, ".*", ".*", ".*")
	b.put("vhosts/closed", "")
	for fields, reasons := range map[string][2]string{
		"clean=1":                                     {"0x4", "0x86"},
		"clean=1 user=u password=wrong":               {"0x4", "0x86"},
		"clean=1 user=closed:u password=u":            {"0x5", "0x87"},
		"clean=1 user=missing:u password=u":           {"0x5", "0x87"},
		asUser + "client=" + strings.Repeat("x", 234): {"0x2", "0x85"},
	} {
		b.expectRefusal(4, fields, reasons[0])
		b.expectRefusal(5, fields, reasons[1])
	}
	b.expectRefusal(4, asUser, "0x2")
	b.expectRefusal(5, asUser+"method=SCRAM-SHA-1", "0x8c")
	b.expectRefusal(5, asUser+"will-topic=a/#", "0x90")
	b.connect(asUser + persistent + strings.Repeat("x", 233)).Subscribe("t:1")
	b.put("vhost-limits/%2f/max-connections", `{"value":1}`)
	b.expectRefusal(5, asUser, "0x97")
}

func TestABadPacketEndsItsConnectionAfterTheEarlierOnesCount(t *testing.T) {
	b := start(t, func(c *broker.Config) { c.MaxMessageSize = 1000 })
	s := b.clean().Subscribe("t:1")
	for packet, reason := range map[string]string{
		"CONNECT": "0x82", "AUTH": "0x82", "PUBLISH topic=a/+": "0x90", "PUBLISH topic=t qos=3": "0x81", "PUBLISH topic=t qos=1 id=0": "0x82",
		"PUBLISH alias=1": "0x82", "PUBLISH topic=t alias=17": "0x94", "PUBLISH topic=t subscription=1": "0x82", "SUBSCRIBE id=1": "0x81",
		"PUBLISH topic=" + strings.Repeat("x", 256): "0x90", "PUBLISH topic=t payload=" + strings.Repeat("x", 1001): "0x95",
	} {
		c := b.clean()
		c.Send("PUBLISH topic=t payload=before retain=1", packet, "PUBLISH topic=t payload=after")
		c.ExpectClosed(reason)
		b.expectOnly(s, "t", "before")
	}
}

func TestRightsApply(t *testing.T) {
	b := start(t)
	const own = "^mqtt-subscription-mine"
	bt.AddUser(t, b.Broker, own, own+"|amq.topic", own+"|amq.topic")
	b.put("topic-permissions/%2f/u", `{"exchange":"amq.topic","write":"^up\\.{client_id}$","read":"^down\\.{client_id}$"}`)
	b.clean().Publish("topic=down/other qos=1 retain=1 payload=secret")
	for _, session := range []string{"client=", persistent} {
		c := b.connect(asUser + session + "mine").Subscribe("down/mine:1")
		c.Publish("topic=up/mine qos=1")
		c.Send("PUBLISH topic=up/other retain=1 payload=forged")
		c.ExpectClosed("0x87")
		for client, filter := range map[string]string{"mine": "down/other", "mine2": "#", "mine3": "$share/g/down/mine3", "mine.*": "down/mine2", "other": "down/other"} {
			c = b.connect(asUser + session + client)
			c.Send("SUBSCRIBE id=1 filter=" + filter + ":1")
			c.Expect("SUBACK results=87")
			c.ExpectClosed("0x87")
		}
	}
	b.expectOnly(b.clean().Subscribe("up/#:1"), "up", "")
	b.expectRefusal(5, asUser+"client=mine will-topic=up/other", "0x87")

	victim := b.connect(persistent + "victim").Subscribe("t:1")
	b.expectRefusal(5, asUser+"clean=1 client=victim", "0x87")
	b.expectOnly(victim, "t", "")

	c := b.connect(asUser + "clean=1 client=mine")
	b.request("DELETE", "users/u", "")
	c.ExpectClosed("0x98")
}

func TestVhostsShareNothing(t *testing.T) {
	b := start(t)
	const inVhost = "user=v:guest password=guest "
	create := func() {
		b.put("vhosts/v", "")
		b.put("permissions/v/guest", bt.AllPermissions)
	}
	create()
	outside, inside := b.connect(persistent+"c").Subscribe("t:1"), b.connect(inVhost+persistent+"c", "present=0").Subscribe("t:1")
	b.connect(inVhost).Publish("topic=t qos=1 retain=1 payload=inside")
	inside.Receive("payload=inside")
	b.expectOnly(outside.Subscribe("t:1"), "t", "")

	b.put("global-parameters/mqtt_port_to_vhost_mapping", fmt.Sprintf(`{"value":{%q:"v"}}`, strings.Split(b.Addr("mqtt").String(), ":")[1]))
	mapped := b.clean().Subscribe("t:0")
	mapped.Receive("payload=inside")
	b.request("DELETE", "vhosts/v", "")
	for _, c := range []*mqtttest.Client{inside, mapped} {
		c.Expect("DISCONNECT")
		c.ExpectEnd()
	}
	create()
	b.expectOnly(b.connect(persistent+"c", "present=0").Subscribe("t:1"), "t", "")
}

func TestTLSAndCertificateLogins(t *testing.T) {
	a := testcert.NewAuthority(t)
	server := a.Issue("server")
	b := start(t, settings("ssl_cert_login=true allow_anonymous=false"), func(c *broker.Config) {
		c.MQTTS, c.WebMQTTS, c.TLSCert, c.TLSKey, c.TLSClientCA = "127.0.0.1:0", "127.0.0.1:0", server.CertFile, server.KeyFile, a.CAFile
	})
	b.put("vhosts/v", "")
	b.put("users/CN=client", `{"password":"u","tags":""}`)
	b.put("permissions/v/CN=client", bt.AllPermissions)
	b.put("global-parameters/mqtt_default_vhosts", `{"value":{"CN=client":"v"}}`)
	dial := func(listener string, certificates ...tls.Certificate) *mqtttest.Client {
		socket, err := tls.Dial("tcp", b.Addr(listener).String(), &tls.Config{RootCAs: a.Roots(), Certificates: certificates})
		bt.Must(t, err)
		return mqtttest.New(t, socket, 5)
	}
	s := dial("mqtts", a.Issue("client").TLS).Connect(persistent + "c").Subscribe("t:2")
	if d := b.connections()[0]; d.User+" "+d.Vhost+" "+d.Protocol+" "+d.AuthMechanism != "CN=client v MQTT 5.0 EXTERNAL" {
		t.Errorf("the connection is listed as %+v, want the certificate's user and vhost", d)
	}
	dial("web-mqtts").Upgrade("/ws").Connect("user=v:CN=client password=u").Publish("topic=t qos=2 payload=secure")
	s.Receive("payload=secure qos=2")
	stranger := dial("mqtts", a.Issue("stranger").TLS)
	stranger.Send("CONNECT")
	stranger.Expect("CONNACK reason=0x86")
	if _, err := dial("mqtts").Read(wait.Patience); err == nil || !strings.Contains(err.Error(), "certificate required") {
		t.Errorf("a client without a certificate got %v, want a refusal", err)
	}
}

func TestAnAlarmBlocksOnlyPublishers(t *testing.T) {
	for limit, bytes := range map[string][2]int64{"memory_limit": {1, 1 << 50}, "disk_free_limit": {1 << 60, 1}} {
		t.Run(limit, func(t *testing.T) {
			b := start(t)
			s, p := b.connect(persistent+"s").Subscribe("t:2"), b.connect(persistent+"p")
			s.Disconnect()
			p.Publish("topic=t qos=2 payload=before")
			b.put("broker/settings", fmt.Sprintf(`{%q:{"bytes":%d}}`, limit, bytes[0]))
			p.Send("PUBLISH topic=t qos=2 id=1 payload=waits")
			wait.For(t, "the publisher to be blocked", func() bool {
				return slices.ContainsFunc(b.connections(), func(d apitypes.Connection) bool { return d.State == "blocked" })
			})
			s = b.connect(persistent+"s", "present=1")
			s.Receive("payload=before")
			b.awaitMessages("s", 0, 0)
			p.ExpectSilence()

			// The device gives up, and repeats its message on a new connection.
			p.Socket.Close()
			p = b.connect(persistent+"p", "present=1")
			p.Send("PUBLISH topic=t qos=2 id=1 payload=waits dup=1")
			b.put("broker/settings", fmt.Sprintf(`{%q:{"bytes":%d}}`, limit, bytes[1]))
			p.Expect("PUBREC id=1")
			b.expectOnly(s, "t", "waits")
		})
	}
}

func TestAMemoryAlarmEndsOnlyStuckClients(t *testing.T) {
	b := start(t)
	idle, stuck, p := b.clean().Subscribe("other:1"), b.connect("clean=1 receive-maximum=1").Subscribe("t:1"), b.clean()
	for range 2 {
		p.Publish("topic=t qos=1 payload=" + strings.Repeat("x", 1<<20))
	}
	stuck.Expect("PUBLISH")
	b.put("broker/settings", `{"memory_limit":{"bytes":1}}`)
	stuck.ExpectClosed("0x97")
	b.put("broker/settings", fmt.Sprintf(`{"memory_limit":{"bytes":%d}}`, 1<<50))
	p.Publish("topic=other qos=1")
	idle.Receive("topic=other")
}

func TestAFullQueueGetsNoFalseAcknowledgement(t *testing.T) {
	b := start(t)
	a := b.amqp()
	a.Declare("q", map[string]any{"x-max-length": 1, "x-overflow": "reject-publish"})
	a.Bind("q", "t", "amq.topic")
	p := b.connect(persistent + "p")
	p.Publish("topic=t qos=1 payload=fits")
	p.Send("PUBLISH topic=t qos=1 id=1")
	p.Expect("PUBACK reason=0x97")
	p.Send("PUBLISH topic=t qos=2 id=1 payload=repeated")
	p.ExpectClosed("0x97")
	old := b.dial(4).Connect("clean=1")
	old.Send("PUBLISH topic=t qos=1 id=1")
	old.ExpectEnd()

	a.ExpectQueue("q", "fits")
	p = b.connect(persistent+"p", "present=1")
	p.Send("PUBLISH topic=t qos=2 id=1 payload=repeated dup=1")
	p.Expect("PUBREC reason=0x0")
	a.ExpectQueue("q", "repeated")
}

func TestStoppedClientsAreDisconnectedAndKeepTheirSessions(t *testing.T) {
	b := start(t)
	clients := b.both("")
	for _, c := range clients {
		c.Subscribe("t:1")
	}
	b.put("broker/settings", `{"clients":"stopped"}`)
	for _, c := range clients {
		c.Expect("DISCONNECT")
		c.ExpectEnd()
	}
	b.put("broker/settings", `{"clients":"served"}`)
	b.expectOnly(b.clean().Subscribe("t:1"), "t", "")
	b.connect(persistent+"c", "present=1").Receive("topic=t")
}

func TestAcknowledgementsNeedAMajority(t *testing.T) {
	c := startCluster(t, bt.KeepingClients)
	b := c.at(1)
	s, clients := b.connect(persistent+"s").Subscribe("t:2"), []*mqtttest.Client{b.clean(), b.connect(persistent + "p"), b.connect(persistent + "r")}
	clients[2].Send("PUBLISH topic=t qos=2 id=1")
	clients[2].Expect("PUBREC")
	id := s.Expect("PUBLISH").Get("id")
	c.Stop("b2")
	c.setWires(proxy.Broken)
	clients = append(clients, s, b.dial(5))
	for i, packet := range []string{"PUBLISH topic=t qos=1 id=1", "PUBLISH topic=t qos=2 id=1", "PUBREL id=1", "PUBREC id=" + id, "CONNECT"} {
		clients[i].Send(packet)
	}
	for _, client := range clients {
		client.ExpectSilence()
	}
	clients[4].ExpectEnd() // mqtt.js would give up after a CONNACK.
}
