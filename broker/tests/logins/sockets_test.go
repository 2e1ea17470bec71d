package logins

import (
	"crypto/tls"
	"io"
	"net"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

func TestCertificatesAndPasswordsShareAPort(t *testing.T) {
	t.Parallel()
	ca := testcert.NewAuthority(t)
	own := ca.Issue("broker")
	settings := map[string]string{"auth_mechanisms.1": "EXTERNAL", "auth_mechanisms.2": "PLAIN", "ssl_cert_login_from": "common_name"}
	b, _ := bt.StartBroker(t, with(settings), func(c *broker.Config) {
		c.AMQPS, c.TLSCert, c.TLSKey, c.TLSClientCA, c.TLSClientOptional = "127.0.0.1:0", own.CertFile, own.KeyFile, ca.CAFile, true
	})
	bt.AddUser(t, b, ".*", ".*", ".*")
	external, plain := &amqp091.ExternalAuth{}, &amqp091.PlainAuth{Username: "u", Password: "u"}
	for _, c := range []struct {
		name        string
		certificate tls.Certificate
		mechanism   amqp091.Authentication
		want        bool
	}{
		{"a user's certificate", ca.Issue("u").TLS, external, true},
		{"a password", tls.Certificate{}, plain, true},
		{"no certificate", tls.Certificate{}, external, false},
		{"a certificate of nobody", ca.Issue("nobody").TLS, external, false},
		{"another CA's certificate", testcert.NewAuthority(t).Issue("u").TLS, external, false},
		{"a mechanism that is turned off", tls.Certificate{}, &amqp091.AMQPlainAuth{Username: "u", Password: "u"}, false},
	} {
		conn, err := amqp091.DialConfig("amqps://"+b.AMQPSAddr().String(), amqp091.Config{
			SASL: []amqp091.Authentication{c.mechanism},
			TLSClientConfig: &tls.Config{
				RootCAs: ca.Roots(), GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.certificate, nil },
			},
		})
		if (err == nil) != c.want {
			t.Errorf("%s: got %v, want a login: %t", c.name, err, c.want)
		}
		if conn != nil {
			conn.Close()
		}
	}
}

func TestOnlyANamedProxyMayAndMustNameTheClient(t *testing.T) {
	t.Parallel()
	const remote, local = "PROXY TCP4 192.0.2.7 192.0.2.1 4000 5672\r\n", "PROXY TCP4 127.0.0.1 127.0.0.1 4000 5672\r\n"
	for _, c := range []struct {
		name, proxies, header, user string
		want                        bool
	}{
		{"a user behind the proxy", "127.0.0.0/8", remote, "u", true},
		{"guest from another host", "127.0.0.1", remote, "guest", false},
		{"guest on this host", "127.0.0.1", local, "guest", true},
		{"the proxy sends no header", "127.0.0.1", "", "u", false},
		{"another address sends a header", "192.0.2.1", remote, "u", false},
		{"another address sends none", "192.0.2.1", "", "u", true},
	} {
		b, address := bt.StartBroker(t, with(nil), func(config *broker.Config) { config.ProxyFrom = []string{c.proxies} })
		bt.AddUser(t, b, ".*", ".*", ".*")
		socket, err := net.Dial("tcp", address)
		bt.Must(t, err)
		_, err = io.WriteString(socket, c.header)
		bt.Must(t, err)
		_, err = amqp091.Open(socket, amqp091.Config{Vhost: "/", SASL: []amqp091.Authentication{&amqp091.PlainAuth{Username: c.user, Password: c.user}}})
		if (err == nil) != c.want {
			t.Errorf("%s: got %v, want a login: %t", c.name, err, c.want)
		} else if c.want && c.header == remote {
			bt.ExpectAnswer(t, b, bt.Guest, "GET", "connections", "", 200, `"peer_host":"192.0.2.7"`)
		}
		socket.Close()
	}
}
