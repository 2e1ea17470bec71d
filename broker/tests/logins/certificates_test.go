package logins

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

func TestARevokedCertificateLosesItsConnection(t *testing.T) {
	t.Parallel()
	ca, lists := testcert.NewAuthority(t), t.TempDir()
	own, stolen := ca.Issue("broker"), ca.Issue("stolen")
	revoke := func(revoked ...*x509.Certificate) {
		bt.Must(t, os.WriteFile(filepath.Join(lists, "ca.crl"), ca.Revoke(x509.RevocationList{}, revoked...), 0o600))
	}
	revoke()
	b, _ := bt.StartBroker(t, func(c *broker.Config) {
		c.AMQPS, c.TLSCert, c.TLSKey, c.TLSClientCA = "127.0.0.1:0", own.CertFile, own.KeyFile, ca.CAFile
		c.TLSOptions = map[string]string{"ssl_options.crl_check": "true", "ssl_options.crl_sources.1": "dir", "ssl_options.crl_sources.1.path": lists}
	})
	dial := func(client testcert.Certificate) *amqp091.Connection {
		c, err := amqp091.DialTLS("amqps://"+b.AMQPSAddr().String(), &tls.Config{RootCAs: ca.Roots(), Certificates: []tls.Certificate{client.TLS}})
		bt.Must(t, err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	other, closed := dial(ca.Issue("other")), dial(stolen).NotifyClose(make(chan *amqp091.Error, 1))
	revoke(stolen.TLS.Leaf)
	_ = await(t, closed) // The socket just closes.
	bt.Must(t, declare(t, other, "q"))
}
