package protocolconf

import (
	"slices"
	"strings"
)

// portlessPlugins lists the built-in plugins that open no port. The names lack the prefix rabbitmq_.
const portlessPlugins = `management_agent web_dispatch shovel shovel_management federation federation_management
	consistent_hash_exchange random_exchange recent_history_exchange delayed_message_exchange message_deduplication
	exchange_federation queue_federation federation_common
	auth_mechanism_ssl auth_backend_oauth2 auth_backend_ldap auth_backend_http auth_backend_cache
	stream_management peer_discovery_k8s peer_discovery_common`

// Plugins returns the names of RabbitMQ's plugins whose work a broker does, sorted. The arguments are the
// broker's listeners, and whether its event exchange is on.
func Plugins(listeners []Listener, eventExchange bool) (names []string) {
	for name := range strings.FieldsSeq(portlessPlugins) {
		names = append(names, "rabbitmq_"+name)
	}
	if eventExchange {
		names = append(names, "rabbitmq_event_exchange")
	}
	for _, l := range listeners {
		if l.Plugin == "" {
			continue
		}
		names = append(names, l.PluginName())
		if l.WebSocket && l.Protocol != ProtocolAMQP { // A protocol's plugin also works if it listens only for WebSocket.
			names = append(names, strings.Replace(l.PluginName(), "web_", "", 1))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
