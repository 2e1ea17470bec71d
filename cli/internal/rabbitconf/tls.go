package rabbitconf

import (
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

// amqpTLS is the key prefix of AMQP's TLS options.
const amqpTLS = "ssl_options."

// tlsPrefixes lists the key prefix of each listener's TLS options. A broker has one certificate for
// all listeners. That certificate comes from the first prefix whose options are in use.
var tlsPrefixes = listTLSPrefixes()

func listTLSPrefixes() []tlsPrefix {
	prefixes := []tlsPrefix{
		{amqpTLS, protocolconf.FlagsWhere(protocolconf.Listener.AsksForCertificates)},
		{"management.ssl.", []string{"https"}},
		{"management.listener.ssl_opts.", []string{"https"}},
	}
	for _, p := range protocolPlugins {
		if p.isWeb() {
			prefixes = append(prefixes, tlsPrefix{p.name + ".ssl.", []string{p.secure}})
		}
	}
	return append(prefixes, tlsPrefix{"prometheus.ssl.", []string{"prometheus-tls"}})
}

type tlsPrefix struct {
	prefix string
	flags  []string // the listeners that use the options
}

func (t *translator) uses(p tlsPrefix) bool { return slices.ContainsFunc(p.flags, t.listens) }

// deferTLS saves a TLS option, to be translated when the listeners are known.
func deferTLS(t *translator, s Setting) { t.tls = append(t.tls, s) }

func (t *translator) listens(flag string) bool {
	if address := t.given[flag]; address != "" {
		return address != "-"
	}
	return slices.ContainsFunc(t.Flags, func(f Flag) bool { return f.Name == flag && f.Value != "-" })
}

// certificatePrefix returns the prefix of the options that give the broker's certificate, or "" if none is needed.
func (t *translator) certificatePrefix() string {
	for _, p := range tlsPrefixes {
		switch {
		case !t.uses(p):
		case t.listens("https") && p.prefix != amqpTLS && !slices.Contains(p.flags, "https"): // HTTPS has found no certificate of its own.
		case p.prefix == amqpTLS || t.values[p.prefix+"certfile"] != "":
			return p.prefix
		}
	}
	if t.listens("https") {
		return amqpTLS // The management plugin falls back on AMQP's options.
	}
	return ""
}

// addDefaultHTTPS opens the default HTTPS port if the management plugin has TLS options but no HTTPS
// address. Without that port the plugin's default would apply, which is HTTP without TLS.
func (t *translator) addDefaultHTTPS(settings []Setting) {
	for _, s := range settings {
		switch {
		case t.has("https"):
		case s.Key == "management.ssl.certfile":
			t.set("https", "0.0.0.0:15671", s, "RabbitMQ's default port")
		case s.Key == "management.listener.ssl" && s.Value == "true" && !t.has("http"):
			t.set("https", "0.0.0.0:15672", s, "RabbitMQ's default port")
		}
	}
}

// metricsTLSAddress translates prometheus.ssl.port and .ip. The host alone opens no port.
func metricsTLSAddress(t *translator, s Setting) {
	if t.values["prometheus.ssl.port"] == "" && t.values["prometheus.ssl.certfile"] == "" {
		t.leave(s, "no listener uses it")
		return
	}
	part("prometheus-tls", "15691")(t, s)
}

// addMetricsTLS opens the default port if the metrics have a certificate but no address. As in RabbitMQ,
// metrics with TLS have a port without TLS only if a setting names one.
func (t *translator) addMetricsTLS() {
	for _, s := range t.tls {
		if s.Key == "prometheus.ssl.certfile" && !t.has("prometheus-tls") {
			t.set("prometheus-tls", "0.0.0.0:15691", s, "RabbitMQ's default port")
		}
	}
	if t.has("prometheus-tls") && !t.has("prometheus") {
		t.set("prometheus", "-", Setting{}, "the metrics have only a port with TLS")
	}
}

// addTLS translates the TLS options of all listeners.
func (t *translator) addTLS() {
	served := t.certificatePrefix()
	for _, s := range t.tls {
		p := tlsPrefixes[slices.IndexFunc(tlsPrefixes, func(p tlsPrefix) bool { return strings.HasPrefix(s.Key, p.prefix) })]
		prefix := p.prefix
		option, _, _ := strings.Cut(strings.TrimPrefix(s.Key, prefix), ".")
		if prefix != served && !t.uses(p) {
			t.leave(s, "no listener uses it")
			continue
		}
		switch option {
		case "certfile", "keyfile":
			if prefix == served {
				t.set("tls-"+strings.TrimSuffix(option, "file"), s.Value, s, "")
			} else if s.Value != t.values[served+option] {
				t.Left = append(t.Left, Left{s, p.flags[0] + " will use the certificate in " + served + "certfile, so that certificate must name the hosts of both listeners", Notable})
			}
		case "verify", "fail_if_no_peer_cert", "cacertfile", "crl_check", "depth":
			t.addClientCheck(s, p, option)
		case "versions":
			t.leaveRisky(s, !t.lists(prefix+"versions.", "tlsv1.2", "tlsv1.1", "tlsv1"), "clients can use both TLS 1.2 and 1.3")
		case "ciphers":
			t.leaveRisky(s, true, "clients can use all of Go's default ciphers")
		case "verify_fun", "partial_chain", "crl_cache":
			t.leaveRisky(s, true, "the broker can't run Erlang code to check certificates")
		case "password":
			t.leave(s, "the key must not be encrypted")
		default:
			t.leave(s, "the broker uses TLS 1.2 and 1.3 with Go's defaults")
		}
	}
}

// addClientCheck translates an option about the certificates of clients.
func (t *translator) addClientCheck(s Setting, p tlsPrefix, option string) {
	prefix := p.prefix
	// RabbitMQ 3.13 needs Erlang 26, where verify_peer makes fail_if_no_peer_cert default to true. If
	// either option has a misspelt value, the translator assumes the value that requires a certificate.
	verify, given := t.values[prefix+"verify"]
	verifies, optional := given && verify != "verify_none", t.values[prefix+"fail_if_no_peer_cert"] == "false"
	required := verifies && (!optional || prefix == amqpTLS && t.certificateLogins) // An optional certificate matters only if it can name a user.
	switch {
	case !required && option == "cacertfile":
		t.leave(s, "clients need no certificate; put the broker's whole chain into the file of tls-cert")
	case !required:
		t.leave(s, "clients need no certificate, so the broker asks for none")
	case prefix != amqpTLS || !t.uses(p):
		t.leaveRisky(s, option == "verify", "https, metrics and WebSocket let in clients without a certificate")
	case t.values[prefix+"cacertfile"] == "" && t.given["tls-client-ca"] == "":
		t.leaveRisky(s, option == "verify", "clients without a certificate get in: name their CA in ssl_options.cacertfile")
	case option == "cacertfile":
		t.set("tls-client-ca", s.Value, s, "verify_peer: clients of amqps must show a certificate signed by this CA")
		if optional {
			t.set("tls-client-optional", "true", s, "fail_if_no_peer_cert: clients without a certificate use a password")
		}
	case option == "crl_check":
		t.leaveRisky(s, s.Value != "false", "clients with a revoked certificate get in")
	case option == "depth":
		t.leaveRisky(s, true, "a client's certificate chain can have any length")
	}
}
