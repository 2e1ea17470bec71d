package protocolconf

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Protocol names the server that gets a listener's clients.
type Protocol int

// The protocols.
const (
	ProtocolAMQP Protocol = iota + 1 // both 0-9-1 and 1.0
	ProtocolHTTP
	ProtocolMetrics
	ProtocolSTOMP
	ProtocolMQTT
	ProtocolStream
)

// Proxy says when the connections from the broker's proxies begin with a PROXY header.
type Proxy int

// The choices for Listener.Proxy.
const (
	ProxyNever     Proxy = iota
	ProxyByDefault       // whenever the broker has proxies, unless AMQPProxyKey is false
	ProxyByKey           // if the plugin's key proxy_protocol is true
)

// Listener describes a port that a broker can open.
type Listener struct {
	Flag  string // of serve; it also names the listener in the log and in errors
	Field string // the field of broker.Config that holds the address

	Protocol  Protocol
	TLS       bool
	WebSocket bool
	Proxy     Proxy

	// These fields describe the same listener in RabbitMQ.
	Port    int    // the usual one
	Plugin  string // the plugin that opens it, without rabbitmq_; "" for none
	Name    string // in the HTTP API
	Aliases string // the other names that health checks accept, with spaces between them
	Purpose string // as rabbitmq-diagnostics prints it

	// These fields are only for the listeners beside AMQP.
	Clients string // completes the flag's help: "listen for …"
	Local   Local  // zero unless the command cluster opens the listener
}

// Local describes a listener of the cluster that the command cluster runs on one machine.
type Local struct {
	Title string
	Port  int    // the first broker's
	Try   string // a command for a shell, as a format for HOST:PORT
}

// Listeners lists all listeners, in the order of the help and the log. The broker's ports, the flags, the
// health checks and the translation of RabbitMQ's files all derive from it.
//
// A new row needs its Field in broker.Config, its flag in docs/mirrormq.yaml and, without TLS, its Port in
// the folder packaging. Tests fail if one of these is missing.
//
// The local ports for WebSocket are not RabbitMQ's, because those are among the local cluster's ports for HTTP.
var Listeners = []Listener{
	{
		Flag: "amqp", Field: "AMQP", Protocol: ProtocolAMQP, Proxy: ProxyByDefault,
		Port: 5672, Name: "amqp", Purpose: "AMQP 0-9-1 and AMQP 1.0",
		Aliases: "amqp091 amqp0.9.1 amqp0-9-1 amqp0_9_1 amqp10 amqp1.0 amqp1-0 amqp1_0",
	},
	{
		Flag: "amqps", Field: "AMQPS", Protocol: ProtocolAMQP, TLS: true, Proxy: ProxyByDefault,
		Port: 5671, Name: "amqp/ssl", Purpose: "AMQP 0-9-1 and AMQP 1.0 over TLS",
		Aliases: "amqps",
	},
	{
		Flag: "http", Field: "HTTP", Protocol: ProtocolHTTP,
		Port: 15672, Plugin: "management", Name: "http", Purpose: "HTTP API",
		Aliases: "http1 http1.1 http_api management management_ui ui",
	},
	{
		Flag: "https", Field: "HTTPS", Protocol: ProtocolHTTP, TLS: true,
		Port: 15671, Plugin: "management", Name: "https", Purpose: "HTTP API over TLS (HTTPS)",
	},
	{
		Flag: "prometheus", Field: "Prometheus", Protocol: ProtocolMetrics,
		Port: 15692, Plugin: "prometheus", Name: "http/prometheus", Purpose: "Prometheus exporter API over HTTP",
		Aliases: "prometheus",
	},
	{
		Flag: "prometheus-tls", Field: "PrometheusTLS", Protocol: ProtocolMetrics, TLS: true,
		Port: 15691, Plugin: "prometheus", Name: "https/prometheus", Purpose: "Prometheus exporter API over TLS (HTTPS)",
	},
	{
		Flag: "stomp", Field: "STOMP", Protocol: ProtocolSTOMP, Proxy: ProxyByKey,
		Port: 61613, Plugin: "stomp", Name: "stomp", Purpose: "STOMP",
		Aliases: "stomp1.0 stomp1.1 stomp1.2 stomp10 stomp11 stomp12",
		Clients: "STOMP clients",
		Local:   Local{Title: "STOMP", Port: 61613, Try: trySTOMP},
	},
	{
		Flag: "stomps", Field: "STOMPS", Protocol: ProtocolSTOMP, TLS: true, Proxy: ProxyByKey,
		Port: 61614, Plugin: "stomp", Name: "stomp/ssl", Purpose: "STOMP over TLS",
		Aliases: "stomps stomp+tls stomp+ssl",
		Clients: "STOMP clients with TLS",
	},
	{
		Flag: "web-stomp", Field: "WebSTOMP", Protocol: ProtocolSTOMP, WebSocket: true, Proxy: ProxyByKey,
		Port: 15674, Plugin: "web_stomp", Name: "http/web-stomp", Purpose: "STOMP over WebSockets",
		Aliases: "web-stomp web_stomp webstomp",
		Clients: "STOMP clients over WebSocket",
		Local:   Local{Title: "Web STOMP", Port: 15682, Try: tryWebSTOMP},
	},
	{
		Flag: "web-stomps", Field: "WebSTOMPS", Protocol: ProtocolSTOMP, WebSocket: true, TLS: true, Proxy: ProxyByKey,
		Port: 15673, Plugin: "web_stomp", Name: "https/web-stomp", Purpose: "STOMP over WebSockets and TLS (HTTPS)",
		Aliases: "web-stomps web-stomp/tls web-stomp/ssl web_stomp/tls web_stomp/ssl",
		Clients: "STOMP clients over WebSocket with TLS",
	},
	{
		Flag: "mqtt", Field: "MQTT", Protocol: ProtocolMQTT, Proxy: ProxyByKey,
		Port: 1883, Plugin: "mqtt", Name: "mqtt", Purpose: "MQTT",
		Aliases: "mqtt3.1 mqtt3.1.1 mqtt5.0 mqtt31 mqtt311 mqtt5 mqtt50 mqtt3_1 mqtt3_1_1 mqtt5_0",
		Clients: "MQTT clients",
		Local:   Local{Title: "MQTT", Port: 1883, Try: tryMQTT},
	},
	{
		Flag: "mqtts", Field: "MQTTS", Protocol: ProtocolMQTT, TLS: true, Proxy: ProxyByKey,
		Port: 8883, Plugin: "mqtt", Name: "mqtt/ssl", Purpose: "MQTT over TLS",
		Aliases: "mqtts mqtt+tls mqtt+ssl",
		Clients: "MQTT clients with TLS",
	},
	{
		Flag: "web-mqtt", Field: "WebMQTT", Protocol: ProtocolMQTT, WebSocket: true, Proxy: ProxyByKey,
		Port: 15675, Plugin: "web_mqtt", Name: "http/web-mqtt", Purpose: "MQTT over WebSockets",
		Aliases: "web-mqtt web_mqtt webmqtt",
		Clients: "MQTT clients over WebSocket",
		Local:   Local{Title: "Web MQTT", Port: 15702, Try: tryWebMQTT},
	},
	{
		Flag: "web-mqtts", Field: "WebMQTTS", Protocol: ProtocolMQTT, WebSocket: true, TLS: true, Proxy: ProxyByKey,
		Port: 15676, Plugin: "web_mqtt", Name: "https/web-mqtt", Purpose: "MQTT over WebSockets and TLS (HTTPS)",
		Aliases: "web-mqtts web-mqtt/tls web-mqtt/ssl web_mqtt/tls web_mqtt/ssl",
		Clients: "MQTT clients over WebSocket with TLS",
	},
	{
		Flag: "stream", Field: "Stream", Protocol: ProtocolStream, Proxy: ProxyByKey,
		Port: 5552, Plugin: "stream", Name: "stream", Purpose: "Stream protocol",
		Clients: "clients of the stream protocol",
		Local:   Local{Title: "RabbitMQ Stream", Port: 5552, Try: tryStream},
	},
	{
		Flag: "streams", Field: "Streams", Protocol: ProtocolStream, TLS: true, Proxy: ProxyByKey,
		Port: 5551, Plugin: "stream", Name: "stream/ssl", Purpose: "Stream protocol over TLS",
		Aliases: "streams stream+tls stream+ssl",
		Clients: "clients of the stream protocol with TLS",
	},
	{
		Flag: "web-amqp", Field: "WebAMQP", Protocol: ProtocolAMQP, WebSocket: true, Proxy: ProxyByKey,
		Port: 15678, Plugin: "web_amqp", Name: "http/web-amqp", Purpose: "AMQP over WebSockets",
		Aliases: "web-amqp web_amqp webamqp",
		Clients: "AMQP clients over WebSocket",
	},
	{
		Flag: "web-amqps", Field: "WebAMQPS", Protocol: ProtocolAMQP, WebSocket: true, TLS: true, Proxy: ProxyByKey,
		Port: 15677, Plugin: "web_amqp", Name: "https/web-amqp", Purpose: "AMQP over WebSockets and TLS (HTTPS)",
		Aliases: "web-amqps web-amqp/tls web-amqp/ssl web_amqp/tls web_amqp/ssl",
		Clients: "AMQP clients over WebSocket with TLS",
	},
}

// CarriesMessages reports whether the listener's clients publish and consume.
func (l Listener) CarriesMessages() bool {
	return l.Protocol != ProtocolHTTP && l.Protocol != ProtocolMetrics
}

// IsBesideAMQP reports whether the listener carries messages in another way than AMQP over TCP. Such a listener
// is off by default, and its flag and its keys in rabbitmq.conf follow one pattern.
func (l Listener) IsBesideAMQP() bool {
	return l.CarriesMessages() && (l.Protocol != ProtocolAMQP || l.WebSocket)
}

// IsCore reports whether the listener serves AMQP over TCP, HTTP or metrics. Its flag and its keys are written out by hand.
func (l Listener) IsCore() bool { return !l.IsBesideAMQP() }

// AsksForCertificates reports whether the broker's CA for clients applies. It spares the ports for browsers.
func (l Listener) AsksForCertificates() bool { return l.TLS && l.CarriesMessages() && !l.WebSocket }

// PluginName returns the full name of the listener's plugin, or "" if it has none.
func (l Listener) PluginName() string {
	if l.Plugin == "" {
		return ""
	}
	return "rabbitmq_" + l.Plugin
}

// AddressIn returns the listener's field of a *broker.Config. It finds the field by name, because this
// package lies below package broker, and the exported Config has a field for each listener.
func (l Listener) AddressIn(config any) *string {
	field := reflect.ValueOf(config).Elem().FieldByName(l.Field)
	if field.Kind() != reflect.String {
		panic(fmt.Sprintf("the listener %s needs the field %s of type string in %T", l.Flag, l.Field, config))
	}
	return field.Addr().Interface().(*string)
}

// ListenersWhere returns the listeners that pass a test, such as Listener.IsBesideAMQP.
func ListenersWhere(test func(Listener) bool) (found []Listener) {
	for _, l := range Listeners {
		if test(l) {
			found = append(found, l)
		}
	}
	return found
}

// FlagsWhere returns the flags of the listeners that pass a test.
func FlagsWhere(test func(Listener) bool) (flags []string) {
	for _, l := range ListenersWhere(test) {
		flags = append(flags, l.Flag)
	}
	return flags
}

// FindListener returns the listener with the given Name or alias, in any case. An unknown listener has
// only its Name, in lower case.
func FindListener(name string) Listener {
	name = strings.ToLower(name)
	for _, l := range Listeners {
		if l.Name == name || slices.Contains(strings.Fields(l.Aliases), name) {
			return l
		}
	}
	return Listener{Name: name}
}
