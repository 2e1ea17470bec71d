package logins

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

const companyConf = `
listeners.ssl.1 = 127.0.0.1:$amqps
listeners.ssl.2 = 127.0.0.1:$amqps2
ssl_options.certfile = $brokerCert
ssl_options.keyfile = $brokerKey
ssl_options.password = secret
ssl_options.cacertfile = $chain
ssl_options.verify = verify_peer
ssl_options.depth = 1
ssl_options.crl_check = peer
ssl_options.crl_sources.1 = http
ssl_options.versions.1 = tlsv1.2
ssl_options.honor_cipher_order = true
ssl_options.ciphers.1 = ECDHE-ECDSA-AES256-GCM-SHA384
ssl_options.ciphers.2 = DHE-RSA-AES256-GCM-SHA384
management.ssl.ip = 127.0.0.1
management.ssl.port = $https
management.ssl.certfile = $webCert
management.ssl.keyfile = $webKey
management.ssl.password = other
management.ssl.cacertfile = $chain
management.ssl.verify = verify_peer
management.ssl.fail_if_no_peer_cert = true
management.ssl.versions.1 = tlsv1.3
mqtt.listeners.tcp.1 = 127.0.0.1:$mqtt
mqtt.listeners.tcp.2 = 127.0.0.1:$mqtt2
mqtt.proxy_protocol = true
stomp.listeners.tcp = none
prometheus.tcp.ip = 127.0.0.1
prometheus.tcp.port = $plainPrometheus
web_mqtt.tcp.ip = 127.0.0.1
web_mqtt.tcp.port = $plainWebMQTT
web_stomp.tcp.ip = 127.0.0.1
web_stomp.tcp.port = $plainWebSTOMP
`

// greet returns the names in the server's chain, if the server answers a request. Each protocol answers one of HTTP.
func greet(port string, config *tls.Config) string {
	conn, err := tls.Dial("tcp", "127.0.0.1:"+port, config)
	if err != nil {
		return "refused"
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n") // The read fails too.
	if n, _ := conn.Read(make([]byte, 1)); n == 0 {
		return "refused"
	}
	var names []string
	for _, c := range conn.ConnectionState().PeerCertificates {
		names = append(names, c.Subject.CommonName)
	}
	return strings.Join(names, " ")
}

func TestBothBrokersAcceptTheSameHandshakes(t *testing.T) {
	systemtest.Suite(t)
	rabbit := peer.RabbitMQ(t)
	if peer.Major() != "4" {
		testsupport.Impossible(t, "only RabbitMQ 4 has crl_sources")
	}
	lists := t.TempDir()
	site := httptest.NewServer(http.FileServer(http.Dir(lists)))
	defer site.Close()
	root := testcert.NewAuthority(t)
	staff := root.Intermediate("staff")
	team := staff.Intermediate("team")
	staff.ListURL, team.ListURL = site.URL+"/staff", site.URL+"/team"
	alice, revoked, deep, unlisted := staff.Issue("alice"), staff.Issue("revoked"), team.Issue("deep"), root.Issue("unlisted")
	must(t, os.WriteFile(lists+"/staff", staff.Revoke(x509.RevocationList{}, revoked.TLS.Leaf), 0o600))
	must(t, os.WriteFile(lists+"/team", team.Revoke(x509.RevocationList{}), 0o600))

	own, web := staff.Issue("broker"), staff.Issue("web")
	v := map[string]string{"brokerCert": own.CertFile, "webCert": web.CertFile, "chain": team.CAFile}
	v["brokerKey"], _ = staff.Encrypt(own, "secret")
	v["webKey"], _ = staff.Encrypt(web, "other")
	settings := companyConf
	for _, plugin := range []string{"prometheus", "web_mqtt", "web_stomp"} {
		c := staff.Issue(plugin)
		for _, line := range []string{"ip = 127.0.0.1", "port = $" + plugin, "cacertfile = $chain", "certfile = " + c.CertFile, "keyfile = " + c.KeyFile} {
			settings += plugin + ".ssl." + line + "\n"
		}
	}
	settings = os.Expand(settings, func(name string) string {
		if v[name] == "" {
			v[name] = fmt.Sprint(freePort(t))
		}
		return v[name]
	})
	var nobody testcert.Certificate
	for _, program := range []launch.Program{mirrorMQ(t), rabbit} {
		t.Run(program.Name(), func(t *testing.T) {
			startWithListeners(t, program, settings)
			for _, c := range []struct {
				what, port string
				client     testcert.Certificate
				config     *tls.Config
				want       string
			}{
				{"the chain", "amqps", alice, &tls.Config{}, "broker staff ca"},
				{"the second listener", "amqps2", alice, &tls.Config{}, "broker staff ca"},
				{"no certificate", "amqps2", nobody, &tls.Config{}, "refused"},
				{"revoked", "amqps", revoked, &tls.Config{}, "refused"},
				{"no list", "amqps", unlisted, &tls.Config{}, "refused"},
				{"too deep", "amqps", deep, &tls.Config{}, "refused"},
				{"TLS 1.3", "amqps", alice, &tls.Config{MinVersion: tls.VersionTLS13}, "refused"},
				{"another cipher", "amqps", alice, &tls.Config{CipherSuites: []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256}}, "refused"},
				{"its own options", "https", deep, &tls.Config{}, "web staff ca"},
				{"its own options", "https", revoked, &tls.Config{}, "web staff ca"},
				{"no certificate", "https", nobody, &tls.Config{}, "refused"},
				{"TLS 1.2", "https", alice, &tls.Config{MaxVersion: tls.VersionTLS12}, "refused"},
				{"its own certificate", "prometheus", nobody, &tls.Config{}, "prometheus staff ca"},
				{"its own certificate", "web_mqtt", nobody, &tls.Config{}, "web_mqtt staff ca"},
				{"its own certificate", "web_stomp", nobody, &tls.Config{}, "web_stomp staff ca"},
			} {
				c.config.RootCAs = root.Roots()
				c.config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.client.TLS, nil }
				if got := greet(v[c.port], c.config); got != c.want {
					t.Errorf("%s, %s: got %q, want %q", c.port, c.what, got, c.want)
				}
			}
			socket, err := net.Dial("tcp", "127.0.0.1:"+v["mqtt2"])
			must(t, err)
			_, err = io.WriteString(socket, "PROXY TCP4 127.0.0.1 127.0.0.1 1000 1883\r\n")
			must(t, err)
			mqtttest.New(t, socket, 4).Connect("client=proxied").Disconnect()
		})
	}
}

func startWithListeners(t *testing.T, program launch.Program, settings string) {
	c := launch.Config{Dir: t.TempDir(), HTTP: true, Settings: settings, Plugins: []string{"rabbitmq_prometheus", "rabbitmq_web_mqtt", "rabbitmq_web_stomp"}}
	if _, ours := program.(launch.MirrorMQ); ours {
		must(t, os.WriteFile(filepath.Join(c.Dir, "rabbitmq.conf"), []byte(settings), 0o600))
		must(t, os.WriteFile(filepath.Join(c.Dir, "enabled_plugins"), []byte("[rabbitmq_management,"+strings.Join(c.Plugins, ",")+"]."), 0o600))
		c.Args = []string{"--rabbitmq-config", c.Dir}
	}
	systemtest.Start(t, program, c)
}
