package apitypes

import (
	"slices"
	"strings"
)

// ListenerProtocol describes a value of Listener.Protocol.
type ListenerProtocol struct {
	Name    string
	Purpose string // as rabbitmq-diagnostics prints it
	Plugin  string // the plugin of RabbitMQ that opens the listener, or ""
	aliases string // the other names that health checks accept, with spaces between them
}

// ListenerProtocols lists all values of Listener.Protocol.
var ListenerProtocols = []ListenerProtocol{
	{"amqp", "AMQP 0-9-1 and AMQP 1.0", "", "amqp091 amqp0.9.1 amqp0-9-1 amqp0_9_1 amqp10 amqp1.0 amqp1-0 amqp1_0"},
	{"amqp/ssl", "AMQP 0-9-1 and AMQP 1.0 over TLS", "", "amqps"},
	{"http", "HTTP API", "rabbitmq_management", "http1 http1.1 http_api management management_ui ui"},
	{"https", "HTTP API over TLS (HTTPS)", "rabbitmq_management", ""},
	{"http/prometheus", "Prometheus exporter API over HTTP", "rabbitmq_prometheus", "prometheus"},
	{"stomp", "STOMP", "rabbitmq_stomp", "stomp1.0 stomp1.1 stomp1.2 stomp10 stomp11 stomp12"},
	{"stomp/ssl", "STOMP over TLS", "rabbitmq_stomp", "stomps stomp+tls stomp+ssl"},
	{"http/web-stomp", "STOMP over WebSockets", "rabbitmq_web_stomp", "web-stomp web_stomp webstomp"},
	{"https/web-stomp", "STOMP over WebSockets and TLS (HTTPS)", "rabbitmq_web_stomp", "web-stomps web-stomp/tls web-stomp/ssl web_stomp/tls web_stomp/ssl"},
	{"mqtt", "MQTT", "rabbitmq_mqtt", "mqtt3.1 mqtt3.1.1 mqtt5.0 mqtt31 mqtt311 mqtt5 mqtt50 mqtt3_1 mqtt3_1_1 mqtt5_0"},
	{"mqtt/ssl", "MQTT over TLS", "rabbitmq_mqtt", "mqtts mqtt+tls mqtt+ssl"},
	{"http/web-mqtt", "MQTT over WebSockets", "rabbitmq_web_mqtt", "web-mqtt web_mqtt webmqtt"},
	{"https/web-mqtt", "MQTT over WebSockets and TLS (HTTPS)", "rabbitmq_web_mqtt", "web-mqtts web-mqtt/tls web-mqtt/ssl web_mqtt/tls web_mqtt/ssl"},
	{"stream", "Stream protocol", "rabbitmq_stream", ""},
	{"stream/ssl", "Stream protocol over TLS", "rabbitmq_stream", "streams stream+tls stream+ssl"},
}

// FindListenerProtocol returns the protocol with the given name or alias, in any case. An unknown protocol
// has only its name, in lower case.
func FindListenerProtocol(name string) ListenerProtocol {
	name = strings.ToLower(name)
	for _, p := range ListenerProtocols {
		if p.Name == name || slices.Contains(strings.Fields(p.aliases), name) {
			return p
		}
	}
	return ListenerProtocol{Name: name}
}
