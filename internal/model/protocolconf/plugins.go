package protocolconf

import (
	"slices"
	"strings"
)

// The names in the tables of this file lack the prefix.
const pluginPrefix = "rabbitmq_"

// EventPlugin is the plugin that turns the event exchange on.
const EventPlugin = pluginPrefix + "event_exchange"

// portlessPlugins lists the built-in plugins that always work. Listeners has those that open a port.
const portlessPlugins = `amqp1_0 management_agent web_dispatch
	shovel shovel_management shovel_prometheus
	federation federation_management federation_prometheus exchange_federation queue_federation federation_common
	consistent_hash_exchange random_exchange recent_history_exchange delayed_message_exchange message_deduplication
	auth_mechanism_ssl auth_backend_oauth2 auth_backend_ldap auth_backend_http auth_backend_cache
	stream_common stream_management peer_discovery_k8s peer_discovery_common`

const listTheBrokers = "list the brokers in cluster_formation.classic_config.nodes or --cluster"

// missingPlugins has the other plugins of RabbitMQ 3.13 to 4.3, each with its substitute.
var missingPlugins = map[string]string{
	"auth_backend_internal_loopback": "only guest can be restricted to this machine",
	"aws":                            "it serves only the peer discovery by AWS; " + listTheBrokers,
	"jms_topic_exchange":             "JMS topics work only without selectors",
	"peer_discovery_aws":             listTheBrokers,
	"peer_discovery_consul":          listTheBrokers,
	"peer_discovery_etcd":            listTheBrokers,
	"sharding":                       "the exchange type x-modulus-hash routes, but you declare and consume the queues by name",
	"top":                            "it shows Erlang's processes; --pprof serves Go's profiler",
	"tracing":                        "use mirrormq trace, or the firehose",
	"trust_store":                    "use a CA that signs only the trusted clients",
	"web_mqtt_examples":              "it serves only demo pages; rabbitmq_web_mqtt works without it",
	"web_stomp_examples":             "it serves only demo pages; rabbitmq_web_stomp works without it",
}

// pluginNeeds has the built-in plugins that a plugin enables directly.
var pluginNeeds = map[string]string{
	"federation_management": "federation management",
	"federation_prometheus": "federation prometheus",
	"management":            "management_agent web_dispatch",
	"prometheus":            "management_agent web_dispatch",
	"shovel_management":     "shovel management",
	"shovel_prometheus":     "shovel prometheus",
	"stream_management":     "stream management",
	"top":                   "management",
	"tracing":               "management",
	"web_mqtt":              "mqtt",
	"web_mqtt_examples":     "web_mqtt",
	"web_stomp":             "stomp",
	"web_stomp_examples":    "web_stomp",
}

// Plugins returns the names of RabbitMQ's plugins whose work a broker does, sorted. The arguments are the
// broker's listeners, and whether its event exchange is on.
func Plugins(listeners []Listener, eventExchange bool) (names []string) {
	for name := range strings.FieldsSeq(portlessPlugins) {
		names = append(names, pluginPrefix+name)
	}
	if eventExchange {
		names = append(names, EventPlugin)
	}
	for _, l := range listeners {
		if l.Plugin != "" { // A protocol's plugin also works if it listens only for WebSocket.
			names = append(names, WithDependencies(l.PluginName())...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// WithDependencies returns the plugins and all that they enable implicitly, sorted.
func WithDependencies(plugins ...string) []string {
	all := slices.Clone(plugins)
	for i := 0; i < len(all); i++ {
		name, isRabbitMQs := strings.CutPrefix(all[i], pluginPrefix)
		if !isRabbitMQs {
			continue
		}
		needs := pluginNeeds[name]
		if needs == "" && strings.HasSuffix(name, "_management") { // A third party has extended the page.
			needs = "management"
		}
		for needed := range strings.FieldsSeq(needs) {
			all = append(all, pluginPrefix+needed)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// InsteadOfPlugin returns the advice for a plugin that RabbitMQ ships and MirrorMQ lacks. It returns "" for other names.
func InsteadOfPlugin(plugin string) string {
	return missingPlugins[strings.TrimPrefix(plugin, pluginPrefix)]
}
