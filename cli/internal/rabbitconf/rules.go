package rabbitconf

import (
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/host/sockets"
)

// rule defines how a key is translated. A key that ends in ".*" matches all keys with that prefix.
type rule struct {
	key     string
	flag    string                                         // "" for none
	into    func(value string) (as string, problem string) // converts the value; if nil, the value is unchanged
	why     string                                         // why there is no flag, or a note about the flag
	do      func(*translator, Setting)                     // if set, replaces the default handling
	yields  string                                         // the key that takes precedence if both are set
	notable bool                                           // the operator should be told that the setting is left out
	// This check reports whether leaving the setting out weakens security. It is nil for settings
	// that are always safe to leave out.
	risky func(*translator, Setting) bool
}

// unless returns a check for rule.risky. The check reports every value as risky, except the
// given harmless values.
func unless(harmless ...string) func(*translator, Setting) bool {
	return func(_ *translator, s Setting) bool { return !slices.Contains(harmless, s.Value) }
}

// ignore handles a setting that needs neither a flag nor a note.
func ignore(*translator, Setting) {}

// onlyIf returns a handler that accepts only the given value, which describes what the broker does
// anyway. A setting with any other value is left out, with the given reason.
func onlyIf(value, why string) func(*translator, Setting) {
	return func(t *translator, s Setting) {
		if s.Value != value {
			t.leave(s, why)
		}
	}
}

// connectionLimit translates the limit on connections. RabbitMQ starts with any limit, while the broker
// refuses a limit that it has too few file descriptors for.
func connectionLimit(t *translator, s Setting) {
	const manyPeers = 8 // A cluster may grow after its configuration was written.
	peers := 0
	if t.clustered() {
		peers = max(len(t.listedNodes()), manyPeers)
	}
	value, problem := limit(s.Value)
	n, _ := strconv.Atoi(value)
	if _, err := sockets.ShareFiles(peers, 0, n); err != nil {
		problem = "the default applies instead of " + err.Error()
	}
	if problem != "" {
		t.warn(s, problem)
	} else {
		t.set("max-connections", value, s, "")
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
		return "", "brokers without a majority wait, and lose nothing that was confirmed; pause_minority would also send their clients away"
	}
	return "true", ""
}

func sessionTimeout(t *translator, s Setting) {
	if minutes, err := strconv.ParseUint(s.Value, 10, 26); err != nil || minutes == 0 {
		t.leaveRisky(s, minutes == 0, "a session lasts 8 hours: write a number of minutes")
	} else {
		t.set("http-session-time", s.Value+"m", s, "")
	}
}

// These reasons for leaving out a setting are shared by several rules.
const (
	tuned    = "the broker tunes this automatically"
	always   = "this is always enabled"
	noPlugin = "there are no plugins"
	perVhost = "this is set per vhost, through the HTTP API or definitions"
	onStderr = "the log goes to standard error, where the service manager can collect it"
)

// rules are tried in order, and the first match wins.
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
	{key: "default_users.*", why: "create users with definitions", notable: true},
	{key: "default_limits.*", why: perVhost, notable: true},
	{key: "default_policies.*", why: "set an operator policy after creating the vhost", notable: true},
	{key: "default_queue_type", flag: "default-queue-type", into: queueType},
	{key: "cluster_name", flag: "cluster-name"},
	{key: "loopback_users", do: remoteGuest("none")},
	{key: "loopback_users.guest", do: remoteGuest("false")},
	{key: "loopback_users.*", why: "every user but guest can log in from other machines: remove the setting, and give that user a strong password", risky: unless("false")},
	{key: "load_definitions", do: definitionsPath},
	{key: "management.load_definitions", do: definitionsPath},
	{key: "definitions.local.path", do: definitionsPath},
	{key: "definitions.import_backend", do: onlyIf("local_filesystem", "load-definitions reads only local files")},
	{key: "definitions.skip_if_unchanged", do: onlyIf("true", "unchanged definitions are always skipped")},
	{key: "definitions.https.url", why: "the broker starts with guest, not with the users defined at this URL: save the file and name it in load-definitions", risky: unless()},
	{key: "definitions.*", why: "load-definitions reads only local files"},
	{key: "heartbeat", flag: "heartbeat", into: seconds},
	{key: "frame_max", flag: "frame-max", into: limit},
	{key: "channel_max", flag: "channel-max", into: limit},
	{key: "max_channels_per_connection", flag: "channel-max", into: limit},
	{key: "connection_max", do: connectionLimit},
	{key: "max_connections", do: connectionLimit},
	{key: "max_message_size", flag: "max-message-size", into: size},
	{key: "vm_memory_high_watermark.relative", flag: "memory-high-watermark", yields: "vm_memory_high_watermark.absolute"},
	{key: "vm_memory_high_watermark.absolute", flag: "memory-high-watermark", into: size},
	{key: "vm_memory_high_watermark_paging_ratio", why: "messages are always on disk, and the newest are also in memory"},
	{key: "vm_memory_calculation_strategy", why: tuned},
	{key: "total_memory_available_override_value", why: "write memory-high-watermark as a size", notable: true},
	{key: "disk_free_limit.absolute", flag: "disk-free-limit", into: size},
	{key: "disk_free_limit.relative", why: "write disk-free-limit as a size: multiply the machine's memory by this number", notable: true},
	{key: "cluster_formation.classic_config.nodes.*", do: func(t *translator, s Setting) { t.nodes = append(t.nodes, s) }},
	{key: discoveryBackend, do: peerDiscovery},
	{key: discoverySize, do: clusterSize},
	{key: discoverySuffix, do: discoveryDetail},
	{key: discoveryDomain, do: discoveryDetail},
	{key: "cluster_formation.k8s.ordinal_start", why: "discovery numbers the pods from 0: list them in --cluster instead", risky: unless("0")},
	{key: "cluster_formation.k8s.*", why: "discovery computes the pods' names, and doesn't ask Kubernetes"},
	{key: "cluster_formation.*", why: "list all brokers in --cluster, or some running brokers in --join"},
	{key: distributionHost, do: ignore}, // See addBackbone.
	{key: distributionPort, do: ignore},
	{key: "distribution.listener.port_range.max", why: "the brokers use one port"},
	{key: cookie, do: ignore},
	{key: distributionProtocol, why: "set cluster-tls-cert, cluster-tls-key and cluster-tls-ca for TLS between brokers", risky: losesClusterTLS},
	{key: "cluster_partition_handling", flag: "pause-minority", into: pausesMinority},
	{key: "cluster_partition_handling.*", why: "brokers without a majority wait"},
	{key: "cluster_keepalive_interval", why: tuned},
	{key: "mirroring_sync_batch_size", why: tuned},
	{key: "queue_master_locator", why: "use the classic queue argument x-queue-master-locator, or the policy key queue-master-locator"},
	{key: "queue_leader_locator", why: "use the queue argument x-queue-leader-locator, or the policy key queue-leader-locator"},
	{key: "consumer_timeout", flag: "consumer-timeout", into: consumerTimeout},
	{key: "log.console.level", flag: "log-level", into: level},
	{key: "log.file.level", flag: "log-level", into: level, yields: "log.console.level"},
	{key: "log.default.level", flag: "log-level", into: level, yields: "log.console.level"},
	{key: "log.console.formatter", flag: "log-format", into: format},
	{key: "log.file.formatter", flag: "log-format", into: format, yields: "log.console.formatter"},
	{key: "log.console", do: onlyIf("true", onStderr)},
	{key: "log.file", do: onlyIf("false", onStderr)},
	{key: "log.*", why: onStderr},
	{key: "collect_statistics", why: always},
	{key: "collect_statistics_interval", why: "statistics are always current"},
	{key: "management_agent.*", why: always},
	{key: "management.rates_mode", why: always},
	{key: "management.login_session_timeout", do: sessionTimeout},
	{key: "management.restrictions.*", why: "administrators can make these changes over HTTP: remove the setting, and block those routes in a proxy", risky: unless("false")},
	{key: "management.hsts.policy", flag: "hsts"},
	{key: "management.csp.policy", why: "the broker does not send this policy", notable: true},
	{key: "management.headers.*", why: "the broker's HTTP headers can't be changed", notable: true},
	{key: "management.enable_uaa", why: "as in RabbitMQ 4, this has no effect, and the page takes passwords: use management.oauth_enabled", notable: true},
	{key: "management.path_prefix", flag: "http-path-prefix", into: pathPrefix},
	{key: "management.cors.*", why: "the broker's HTTP headers can't be changed", notable: true},
	{key: "management.*", why: "the HTTP API has no such setting"},
	{key: "event_exchange.vhost", flag: "event-vhost"},
	{key: "event_exchange.protocol", flag: "event-protocol"},
	{key: "prometheus.tcp.port", do: part("prometheus", "15692")},
	{key: "prometheus.tcp.ip", do: part("prometheus", "15692")},
	{key: "prometheus.return_per_object_metrics", why: "use /metrics/per-object", notable: true},
	{key: "prometheus.tcp.listener", do: listener("prometheus")},
	{key: "prometheus.authentication.enabled", why: "the prometheus port asks for no password: remove the setting, and protect the port with prometheus.tcp.ip or a proxy", risky: unless("false")},
	{key: "prometheus.ssl.port", do: metricsTLSAddress},
	{key: "prometheus.ssl.ip", do: metricsTLSAddress},
	{key: "prometheus.ssl.*", do: deferTLS},
	{key: "prometheus.path", why: "metrics are served at /metrics", notable: true},
	{key: "prometheus.*", why: "metrics are served at fixed paths"},
	{key: "ssl_handshake_timeout", why: tuned},
	{key: "ssl_allow_poodle_attack", why: "the broker uses TLS 1.2 and 1.3"},
	{key: "ssl_options", do: onlyIf("none", "TLS options have keys that begin with ssl_options.")},
	{key: "track_auth_attempt_source", why: "refused logins are logged with their address"},
	{key: "trust_store.*", why: "every certificate that the CA signed is accepted: remove the trust store, and use a CA that signs only these clients", risky: unless()},
	{key: "credential_validator.*", why: "any password that is not empty is accepted: remove the setting, and check passwords where you create users", risky: unless("rabbit_credential_validator_accept_everything")},
	{key: "password_hashing_module", why: "new passwords are hashed with SHA-256; existing SHA-512 and MD5 hashes still work: remove the setting", risky: unless("rabbit_password_hashing_sha256", "rabbit_password_hashing_md5")},
	{key: "tcp_listen_options.*", why: tuned},
	{key: "num_acceptors.*", why: tuned},
	{key: "num_ssl_acceptors", why: tuned},
	{key: "num_tcp_acceptors", why: tuned},
	{key: "ssl_apps.*", why: "there is no Erlang runtime"},
	{key: "tracing.*", why: noPlugin},
	{key: decoderPrefix + "*", do: ignore}, // See decryptAll.
	{key: "http_dispatch.auth_backends.*", why: "the HTTP API uses auth_backends: remove the setting, and give tags only to the users of the API", risky: unless()},
	{key: "raft.*", why: tuned},
	{key: "quorum_queue.property_equivalence.*", why: "a redeclaration must repeat the queue's type and arguments", notable: true},
	{key: "quorum_queue.initial_cluster_size", why: "set the number of replicas with --copies", notable: true},
	{key: "quorum_queue.*", why: tuned},
	{key: "msg_store_file_size_limit", why: tuned},
	{key: "queue_index_embed_msgs_below", why: tuned},
	{key: "proxy_protocol", do: proxyProtocol},
	{key: "amqp1_0.*", why: noPlugin}, {key: "aws.*", why: noPlugin},
	{key: shovelsKey + ".*", do: func(t *translator, s Setting) { t.shovels = append(t.shovels, s) }},
	{key: "shovel.defaults.*", why: "as in RabbitMQ 4, this has no effect"},
	{key: "shovel.*", why: "each shovel has its own settings, such as src-predeclared", notable: true},
	{key: linkTLSPrefix + "*", do: linkTLS},
	{key: "amqp10_client.ssl_options.*", why: "move the setting to amqp_client, whose options apply to all links, or into the shovels' URIs", risky: unless()},
	{key: "federation.*", why: "each upstream has its settings in its parameter"},
})
