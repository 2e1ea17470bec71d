package rabbitconf

import (
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

// defaultHost returns the host of a listener for which RabbitMQ's settings name only a port. RabbitMQ then opens only
// IPv4 for HTTP and WebSockets, and also IPv6 for its other protocols.
func defaultHost(flag string) string {
	if strings.HasPrefix(flag, "http") || strings.HasPrefix(flag, "prometheus") || strings.HasPrefix(flag, "web-") {
		return "0.0.0.0"
	}
	return ""
}

// addFurtherListeners adds a protocol's other addresses to its flag, if the first one is open.
func (t *translator) addFurtherListeners() {
	for _, further := range t.further {
		i := slices.IndexFunc(t.Flags, func(f Flag) bool { return f.Name == further.Name && f.Value != "-" })
		if i < 0 || t.given[further.Name] != "" {
			t.leave(further.From, "the file's first address for "+further.Name+" is not used either")
			continue
		}
		addresses := protocolconf.Addresses(t.Flags[i].Value)
		if slices.ContainsFunc(addresses, func(at string) bool { return protocolconf.Covers(at, further.Value) }) {
			t.leave(further.From, "another address of "+further.Name+" includes this one")
			continue
		}
		if why := t.whyNotListen(further); why != "" { // Earlier releases started without it.
			t.warn(further.From, "the broker does not listen on this address: "+why)
			continue
		}
		addresses = slices.DeleteFunc(addresses, func(at string) bool { return protocolconf.Covers(further.Value, at) })
		t.Flags[i].Value = strings.Join(append(addresses, further.Value), ",")
	}
}

// whyNotListen returns the reason why a listener can't open, or "". It leaves the port alone, which a running
// broker may hold.
func (t *translator) whyNotListen(f Flag) string {
	host, port, _ := net.SplitHostPort(f.Value)
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return "its port is not a number up to 65535"
	}
	for _, l := range protocolconf.Listeners {
		for _, at := range protocolconf.Addresses(t.value(l.Flag)) {
			if l.Flag != f.Name && protocolconf.Collide(at, f.Value) {
				return l.Flag + " has its port"
			}
		}
	}
	if t.installation == nil || host == "" || net.ParseIP(host).IsUnspecified() {
		return ""
	}
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return err.Error()
	}
	l.Close()
	return ""
}

// closeSharedMetrics turns off the metrics' listener if it has the port of HTTP, which RabbitMQ allows.
func (t *translator) closeSharedMetrics() {
	if t.given["prometheus"] == "" && protocolconf.Collide(t.value("prometheus"), t.value("http")) {
		f, _ := t.take("prometheus")
		t.keepClosed(f, "http has its port: set another in prometheus.tcp.port")
		t.set("prometheus", "-", Setting{}, "http uses its port")
	}
}

// addProxiesBesideAMQP names the proxies if only other protocols than AMQP expect a PROXY header. The argument
// holds the settings in ProtocolsFlag.
func (t *translator) addProxiesBesideAMQP(values map[string]string) {
	i := slices.IndexFunc(t.protocols, func(s Setting) bool { return strings.HasSuffix(s.Key, ".proxy_protocol") && s.Value == "true" })
	if i < 0 || t.value("proxy-from") != "" || t.given[ProtocolsFlag] != "" {
		return
	}
	t.set("proxy-from", "0.0.0.0/0,::/0", t.protocols[i], "")
	t.warn(t.protocols[i], "as in RabbitMQ, any client that reaches the port can claim an address: "+
		"name the proxies in --proxy-from, and set "+protocolconf.AMQPProxyKey+" = false")
	if values[protocolconf.AMQPProxyKey] == "" {
		values[protocolconf.AMQPProxyKey] = "false"
	}
}
