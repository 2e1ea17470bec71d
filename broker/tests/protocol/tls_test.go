package protocol

import (
	"crypto/tls"
	"net"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

func TestTLSAsksForTheClientsCertificate(t *testing.T) {
	t.Parallel()
	a := testcert.NewAuthority(t)
	server, known := a.Issue("server"), a.Issue("client").TLS
	otherClient := testcert.NewAuthority(t).Issue("other client").TLS
	b, _ := bt.StartBroker(t, func(c *broker.Config) {
		c.AMQPS, c.TLSCert, c.TLSKey, c.TLSClientCA = "127.0.0.1:0", server.CertFile, server.KeyFile, a.CAFile
	})
	url := "amqps://guest:guest@" + b.AMQPSAddr().String() + "/"
	for name, certificates := range map[string][]tls.Certificate{"no certificate": nil, "a certificate from another CA": {otherClient}} {
		if c, err := amqp091.DialTLS(url, &tls.Config{RootCAs: a.Roots(), Certificates: certificates}); err == nil {
			c.Close()
			t.Errorf("a client with %s could connect, want a refusal", name)
		}
	}
	c, err := amqp091.DialTLS(url, &tls.Config{RootCAs: a.Roots(), Certificates: []tls.Certificate{known}})
	bt.Must(t, err)
	defer c.Close()
	ch := bt.OpenChannel(t, c)
	bt.DeclareQueue(t, ch, "q", nil)
	for _, size := range []int{10, 100_000, 5 << 20} {
		body := strings.Repeat("x", size)
		bt.Must(t, ch.Publish("", "q", false, false, amqp091.Publishing{Body: []byte(body)}))
		if d, ok, err := ch.Get("q", true); err != nil || !ok || string(d.Body) != body {
			t.Errorf("published %d bytes and got %d (found %v, error %v), want the same body", size, len(d.Body), ok, err)
		}
	}
	list := bt.Get[[]apitypes.Connection](t, b, "connections")
	if len(list) != 1 || !list[0].TLS || *list[0].TLSVersion != "TLS 1.3" || list[0].PeerCertificate == nil || *list[0].PeerCertificate != "CN=client" {
		t.Errorf("the connections are %+v, want one with TLS 1.3 and CN=client", list)
	}
}

func TestPlainClientOnTheTLSPortIsDropped(t *testing.T) {
	t.Parallel()
	server := testcert.NewAuthority(t).Issue("server")
	b, _ := bt.StartBroker(t, func(c *broker.Config) {
		c.AMQPS, c.TLSCert, c.TLSKey = "127.0.0.1:0", server.CertFile, server.KeyFile
	})
	c := bt.DialRaw(t, b.AMQPSAddr().String())
	c.Write([]byte("AMQP\x00\x00\x09\x01"))
	for {
		if _, err := c.Socket.Read(make([]byte, 100)); err != nil {
			if e, ok := err.(net.Error); ok && e.Timeout() {
				t.Error("the socket is still open, want the broker to close it")
			}
			return
		}
	}
}
