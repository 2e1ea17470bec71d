package rabbitconf

import (
	"strings"
	"testing"
)

func TestTLSForMetricsIsTranslated(t *testing.T) {
	const pair = "prometheus.ssl.certfile = /c\nprometheus.ssl.keyfile = /k\n"
	for name, c := range map[string]struct{ settings, want string }{
		"only TLS":    {pair, "--prometheus-tls=0.0.0.0:15691 --prometheus=- --tls-cert=/c --tls-key=/k !risky !notable"},
		"an address":  {pair + "prometheus.ssl.ip = ::1\nprometheus.ssl.port = 9", "--prometheus-tls=[::1]:9"},
		"both ports":  {pair + "prometheus.tcp.port = 8\nprometheus.ssl.cacertfile = /ca", "--prometheus-tls= --prometheus=0.0.0.0:8 !risky"},
		"only a host": {"prometheus.ssl.ip = ::1", "!--prometheus-tls --prometheus=0.0.0.0:15692"},
		"mutual TLS":  {pair + "prometheus.ssl.verify = verify_peer", "risky"},
		"beside AMQP": {pair + "listeners.ssl.1 = 1\nssl_options.certfile = /a", "--tls-cert=/a notable"},
	} {
		t.Run(name, func(t *testing.T) {
			got := describe(t, files{conf: c.settings, "enabled_plugins": "[rabbitmq_prometheus]."})
			for want := range strings.FieldsSeq(c.want) {
				if text, absent := strings.CutPrefix(want, "!"); strings.Contains(got, text) == absent {
					t.Errorf("want %q, got:\n%s", want, got)
				}
			}
		})
	}
}
