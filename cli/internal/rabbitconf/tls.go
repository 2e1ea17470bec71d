package rabbitconf

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/model/tlsconf"
)

// The key prefixes of TLS options.
const (
	amqpTLS            = tlsconf.Main
	managementTLS      = "management.ssl."
	olderManagementTLS = "management.listener.ssl_opts."
)

// erlangVersions is the key of Erlang's default versions, which RabbitMQ overrides for its listeners.
const erlangVersions = "ssl.versions"

func leaveErlangVersions(t *translator, s Setting) {
	t.leave(s, "as in RabbitMQ, only a listener's own option limits its versions, such as ssl_options.versions")
}

// tlsPrefixes lists the key prefix of each listener's TLS options. The first prefix whose options are in use
// gives the default certificate, for the listeners without their own.
var tlsPrefixes = listTLSPrefixes()

func listTLSPrefixes() []tlsPrefix {
	prefixes := []tlsPrefix{
		{amqpTLS, protocolconf.FlagsWhere(protocolconf.Listener.AsksForCertificates)},
		{managementTLS, []string{"https"}},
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

func (t *translator) listens(flag string) bool { return protocolconf.Addresses(t.value(flag)) != nil }

// value returns a flag's given value, or else its translated one.
func (t *translator) value(flag string) string {
	if i := slices.IndexFunc(t.Flags, func(f Flag) bool { return f.Name == flag }); i >= 0 && t.given[flag] == "" {
		return t.Flags[i].Value
	}
	return t.given[flag]
}

// certificatePrefix returns the prefix of the options that give the default certificate, or "" if none is needed.
func (t *translator) certificatePrefix() string {
	for _, p := range tlsPrefixes {
		switch {
		case !t.uses(p):
		case t.listens("https") && p.prefix != amqpTLS && !slices.Contains(p.flags, "https"): // HTTPS has found no certificate of its own.
		case p.prefix == amqpTLS || t.tlsSection(p.prefix)["certfile"].Value != "":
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
