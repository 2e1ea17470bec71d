package rabbitconf

import (
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/host/sockets"
)

// rule defines how a key is translated. A key that ends in ".*" matches all keys with that prefix.
type rule struct {
	key    string
	flag   string                                         // "" for none
	into   func(value string) (as string, problem string) // converts the value; if nil, the value is unchanged
	why    string                                         // why there is no flag, or a note about the flag
	do     func(*translator, Setting)                     // if set, replaces the default handling
	yields string                                         // the key that takes precedence if both are set
	// This check reports whether leaving the setting out weakens security. A rule needs it
	// if it has neither a flag nor a handler.
	risky func(*translator, Setting) bool
}

// unless returns a check for rule.risky. The check reports every value as risky, except the
// given harmless values.
func unless(harmless ...string) func(*translator, Setting) bool {
	return func(_ *translator, s Setting) bool { return !slices.Contains(harmless, s.Value) }
}

// ignore handles a setting that needs neither a flag nor a note.
func ignore(*translator, Setting) {}

// connectionLimit translates the limit on connections. RabbitMQ starts with any limit, while the broker
// refuses a limit that it has too few file descriptors for.
func connectionLimit(t *translator, s Setting) {
	const manyPeers = 8 // A cluster may grow after its configuration was written.
	peers := 0
	if t.clustered() {
		peers = max(len(t.listedNodes()), manyPeers)
	}
	n, notNumber := strconv.Atoi(s.Value)
	switch _, tooMany := sockets.ShareFiles(peers, 0, max(n, 0)); {
	case s.Value == "infinity":
		t.leave(s, "by default, only the open-file limit and the memory limit the connections")
	case notNumber != nil || n < 1:
		t.warn(s, "the value is not a number above 0, so the default applies")
	case tooMany != nil:
		t.warn(s, "the default applies instead of "+tooMany.Error())
	default:
		t.set("max-connections", s.Value, s, "")
	}
}

// definitionsPath translates the path of the definitions. RabbitMQ's default is "none".
func definitionsPath(t *translator, s Setting) {
	if s.Value != "none" {
		t.set("load-definitions", s.Value, s, "")
	}
}

// pausesMinority translates the handling of network partitions. No mode discards the data of either side.
func pausesMinority(mode string) (string, string) {
	if mode != "pause_minority" {
		return "", "a broker without a majority can't serve its clients, so it sends them away; --pause-minority=false keeps them waiting"
	}
	return "true", ""
}

func boolean(value string) (string, string) {
	if value != "true" && value != "false" {
		return "", "the value is neither true nor false"
	}
	return value, ""
}

// stampMode translates an interceptor's key overwrite. Either value turns the interceptor on.
func stampMode(overwrite string) (string, string) {
	if overwrite == "true" {
		return "always", ""
	}
	_, problem := boolean(overwrite)
	return "if-missing", problem
}

func sessionTimeout(t *translator, s Setting) {
	if minutes, err := strconv.ParseUint(s.Value, 10, 26); err != nil || minutes == 0 {
		t.leaveRisky(s, minutes == 0, "a session lasts 8 hours: write a number of minutes")
	} else {
		t.set("http-session-time", s.Value+"m", s, "")
	}
}

// rules are tried in order, and the first match wins. A key without a rule has no effect: see addByVerdict.
var rules = slices.Concat(protocolRules, []rule{
	{key: "listeners.tcp", do: listener("amqp")},
	{key: "listeners.tcp.*", do: listener("amqp")},
	{key: "listeners.ssl", do: listener("amqps")},
	{key: "listeners.ssl.*", do: listener("amqps")},
	{key: "management.tcp.port", do: part("http", "15672")},
	{key: "management.tcp.ip", do: part("http", "15672")},
	{key: "management.listener.ssl", do: ignore}, // See olderListener and addDefaultHTTPS.
	{key: "management.listener.port", do: olderListener},
	{key: "management.listener.ip", do: olderListener},
	{key: "management.listener.ssl_opts.*", do: deferTLS},
	{key: "management.ssl.max_connections", do: (*translator).addByVerdict},
	{key: "management.ssl.port", do: part("https", "15671")},
	{key: "management.ssl.ip", do: part("https", "15671")},
	{key: "management.ssl.*", do: deferTLS},
	{key: "ssl_options.*", do: deferTLS},
	{key: erlangVersions, do: leaveErlangVersions},
	{key: erlangVersions + ".*", do: leaveErlangVersions},
	{key: "include", why: "no file matches, so its settings are missing: correct the path", risky: func(_ *translator, s Setting) bool { return !strings.Contains(s.Value, "*") }},
	{key: unreadable, do: func(t *translator, s Setting) {
		t.Left = append(t.Left, Left{Setting{File: s.File, Line: s.Line}, s.Value, Risky})
	}},
	{key: skipped, do: func(t *translator, s Setting) { t.warn(Setting{File: s.File, Line: s.Line}, s.Value) }},
	{key: nodeHost, do: part("amqp", "5672")},
	{key: nodePort, do: part("amqp", "5672")},
	{key: "default_user", do: deferSeed},
	{key: "default_pass", do: deferSeed},
	{key: "default_vhost", do: deferSeed},
	{key: "default_user_tags.*", do: deferSeed},
	{key: "default_permissions.configure", do: deferSeed},
	{key: "default_permissions.write", do: deferSeed},
	{key: "default_permissions.read", do: deferSeed},
	{key: "default_queue_type", flag: "default-queue-type", into: queueType},
	{key: "cluster_name", flag: "cluster-name"},
	{key: "loopback_users", do: remoteGuest("none")},
	{key: "loopback_users.guest", do: remoteGuest("false")},
	{key: "loopback_users.*", do: loopbackUser},
	{key: "nearby_guest", do: nearbyGuest},
	{key: "load_definitions", do: definitionsPath},
	{key: "management.load_definitions", do: definitionsPath},
	{key: "definitions.local.path", do: definitionsPath},
	{key: "definitions.local_path", do: definitionsPath}, // advanced.config has this form.
	{key: "heartbeat", flag: "heartbeat", into: seconds},
	{key: "frame_max", flag: "frame-max", into: limit("16MiB")},
	{key: "channel_max", flag: "channel-max", into: limit("65535")},
	{key: "max_channels_per_connection", flag: "channel-max", into: limit("65535")},
	{key: "connection_max", do: connectionLimit},
	{key: "max_connections", do: connectionLimit},
	{key: "max_message_size", flag: "max-message-size", into: size},
	{key: totalMemory, do: deferRelative},
	{key: relativeWatermark, do: deferRelative, yields: "vm_memory_high_watermark.absolute"},
	{key: relativeDiskLimit, do: deferRelative, yields: "disk_free_limit.absolute"},
	{key: "vm_memory_high_watermark.absolute", flag: "memory-high-watermark", into: size},
	{key: "disk_free_limit.absolute", flag: "disk-free-limit", into: size},
	{key: "cluster_formation.classic_config.nodes.*", do: func(t *translator, s Setting) { t.nodes = append(t.nodes, s) }},
	{key: discoveryBackend, do: peerDiscovery},
	{key: discoverySize, do: clusterSize},
	{key: discoverySuffix, do: discoveryDetail},
	{key: discoveryDomain, do: discoveryDetail},
	{key: "cluster_formation.k8s.ordinal_start", why: "discovery numbers the pods from 0: list them in --cluster instead", risky: unless("0")},
	{key: distributionHost, do: ignore}, // See addBackbone.
	{key: distributionPort, do: ignore},
	{key: cookie, do: ignore},
	{key: distributionProtocol, why: "set cluster-tls-cert, cluster-tls-key and cluster-tls-ca for TLS between brokers", risky: losesClusterTLS},
	{key: "cluster_partition_handling", flag: "pause-minority", into: pausesMinority},
	{key: "consumer_timeout", flag: "consumer-timeout", into: consumerTimeout},
	{key: "log.console.level", flag: "log-level", into: level},
	{key: "log.file.level", flag: "log-level", into: level, yields: "log.console.level"},
	{key: "log.default.level", flag: "log-level", into: level, yields: "log.console.level"},
	{key: "log.console.formatter", flag: "log-format", into: format},
	{key: "log.file.formatter", flag: "log-format", into: format, yields: "log.console.formatter"},
	{key: "management.login_session_timeout", do: sessionTimeout},
	{key: "management.hsts.policy", flag: "hsts"},
	{key: "management.path_prefix", flag: "http-path-prefix", into: pathPrefix},
	{key: corsOrigins, do: noCORSOrigins},
	{key: corsOrigins + ".*", do: corsOrigin},
	{key: "management.cors.max_age", flag: "cors-max-age", into: corsMaxAge},
	{key: "event_exchange.vhost", flag: "event-vhost"},
	{key: "event_exchange.protocol", flag: "event-protocol"},
	{key: "message_interceptors.incoming.set_header_timestamp.overwrite", flag: "stamp-time", into: stampMode},
	{key: "message_interceptors.incoming.set_header_routing_node.overwrite", flag: "stamp-broker", into: stampMode},
	{key: "prometheus.return_per_object_metrics", flag: "prometheus-per-object", into: boolean},
	{key: "prometheus.tcp.port", do: part("prometheus", "15692")},
	{key: "prometheus.tcp.ip", do: part("prometheus", "15692")},
	{key: "prometheus.tcp.listener", do: listener("prometheus")},
	{key: "prometheus.ssl.port", do: metricsTLSAddress},
	{key: "prometheus.ssl.ip", do: metricsTLSAddress},
	{key: "prometheus.ssl.max_connections", do: (*translator).addByVerdict},
	{key: "prometheus.ssl.*", do: deferTLS},
	{key: decoderPrefix + "*", do: ignore}, // See decryptAll.
	{key: "proxy_protocol", do: proxyProtocol},
	{key: shovelsKey + ".*", do: func(t *translator, s Setting) { t.shovels = append(t.shovels, s) }},
	{key: linkTLSPrefix + "*", do: linkTLS},
})
