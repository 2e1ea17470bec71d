package serve

import (
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

func checkListeners(t *testing.T, args ...string) clitest.Result {
	return clitest.Run(t, "", append([]string{"serve", "--check", "--data", t.TempDir(), "--amqp", "127.0.0.1:0", "--http", "-"}, args...)...)
}

func TestEachListenerHasItsOwnCertificateAndProxySetting(t *testing.T) {
	ca := testcert.NewAuthority(t)
	first, second, named := ca.Issue("first"), ca.Issue("second"), ca.IssueForHost("mq.example")
	locked, _ := ca.Encrypt(first, "sesame")
	free, err := freeport.Addresses(3)
	testsupport.Must(t, err)
	_, port, _ := net.SplitHostPort(free[1])
	config := writeConfig(t, strings.Join([]string{
		fmt.Sprintf("amqps: [%s, %s]", free[0], free[1]),
		"stream: " + free[2],
		"proxy-from: 127.0.0.1",
		"protocols: {amqp.proxy_protocol: false, stream.proxy_protocol: true}",
		"tls-cert: " + first.CertFile,
		"tls-key: " + locked,
		"tls-options:",
		"  ssl_options.password: sesame",
		"  ssl_options.versions: tlsv1.2, tlsv1.1",
		"  ssl_options.sni_hosts.mq.example.certfile: " + named.CertFile,
		"  ssl_options.sni_hosts.mq.example.keyfile: " + named.KeyFile,
		"  port." + port + ".certfile: " + second.CertFile,
		"  port." + port + ".keyfile: " + second.KeyFile,
	}, "\n"))
	said := fmt.Sprint(checkListeners(t, "--config", config).Want(t, exit.OK))
	testsupport.ExpectText(t, "the check", said, free[1]+": "+second.CertFile+"; only TLS 1.2")
	testsupport.ExpectText(t, "the check", said, "before TLS 1.2 stay off")
	if strings.Contains(said, "sesame") {
		t.Errorf("the check should hide the password:\n%s", said)
	}
	defer clitest.ServeAt(t, t.TempDir(), "--config", config).End(t)

	for _, c := range []struct{ address, host, want string }{{free[0], "", "first"}, {free[1], "", "second"}, {free[0], "MQ.example", "mq.example"}} {
		conn, err := amqp091.DialTLS("amqps://"+c.address, &tls.Config{RootCAs: ca.Roots(), ServerName: c.host})
		testsupport.Must(t, err)
		testsupport.ExpectText(t, "the certificate", conn.ConnectionState().PeerCertificates[0].Subject.CommonName, c.want)
		conn.Close()
	}
	for client, want := range map[string]proto.Code{"127.0.0.1": proto.OK, "192.0.2.1": proto.LoginRefused} {
		c := streamtest.Dial(t, free[2])
		c.Write([]byte("PROXY TCP4 " + client + " 127.0.0.1 1000 5552\r\n"))
		c.Call(proto.OK, proto.PeerProperties, streamtest.Words("connection_name=test"))
		c.Call(want, proto.SASLAuthenticate, "PLAIN", streamtest.Plain("guest", "guest"))
	}
}

func TestCheckRefusesOnePortForTwoListenersAndUnknownOptions(t *testing.T) {
	own := testcert.NewAuthority(t).Issue("b1")
	free, err := freeport.Addresses(1)
	testsupport.Must(t, err)
	check := func(flag, value string) clitest.Result {
		return checkListeners(t, "--tls-cert", own.CertFile, "--tls-key", own.KeyFile, "--prometheus-tls", free[0], flag, value)
	}
	check("--prometheus", free[0]).Want(t, exit.Failure, "by prometheus; give each listener its own port")
	check("--mqtt", "127.0.0.1:0,"+free[0]).Want(t, exit.Failure, "by prometheus-tls")
	check("--tls-options", "prometheus.ssl.verfy: verify_peer").Want(t, exit.Usage, "no such TLS option")
}
