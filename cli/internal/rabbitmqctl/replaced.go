package rabbitmqctl

import (
	"fmt"
	"slices"
	"strings"
)

// replacements lists the RabbitMQ commands that have no meaning for MirrorMQ, or whose task is done
// in another way. Each of them fails with one line that says what to do instead.
var replacements = []struct{ commands, instead string }{
	{"reset force_reset", "stop the broker and empty its data directory; take it out of a cluster first, with mirrormq remove BROKER"},
	{"forget_cluster_node", "run mirrormq remove BROKER"},
	{"rename_cluster_node", "add a broker with the new name (mirrormq serve --join), then run mirrormq remove BROKER"},
	{"update_cluster_nodes discover_peers", "a broker remembers its cluster; mirrormq status shows the members"},
	{"sync_queue cancel_sync_queue", "replicas catch up on their own; mirrormq status shows their lag"},
	{"metadata_store_status schema_info", "mirrormq status shows the groups and the lag of their replicas"},
	{"add_member delete_member add_replica delete_replica", "to move the group that holds the queue, run mirrormq move group GROUP BROKER…"},
	{"grow", "a new broker gets its share of replicas on its own; for more replicas, run mirrormq set copies N"},
	{"shrink", "run mirrormq drain BROKER"},
	{"reclaim_quorum_memory", "run rabbitmqctl force_gc"},
	{"rotate_logs log_location log_tail log_tail_stream consume_event_stream", "the broker logs to standard error: use journalctl -u mirrormq, or the container's log"},
	{
		"list_node_auth_attempt_stats reset_node_auth_attempt_metrics enable_auth_attempt_source_tracking disable_auth_attempt_source_tracking",
		"the broker logs refused logins with their addresses: use journalctl -u mirrormq, or the container's log",
	},
	{"environment os_env command_line_arguments certificates", "mirrormq serve --check, with the broker's flags, shows its settings and certificates"},
	{"cipher_suites", "the broker offers Go's default cipher suites; openssl s_client shows the one that a client gets"},
	{"encode decode encrypt_conf_value decrypt_conf_value list_ciphers list_hashes", "keep secrets in files, as with mirrormq serve --admin-password-file"},
	{"eval_file exec remote_shell", "the broker runs no Erlang: use the other commands, or the HTTP API"},
	{"erlang_version", "the broker runs no Erlang: run mirrormq version"},
	{"erlang_cookie_hash erlang_cookie_sources", "brokers share the secret of mirrormq serve --cluster-secret-file, and this tool needs none"},
	{"hipe_compile", "the broker is compiled already: leave this command out"},
	{"observer maybe_stuck runtime_thread_stats", "run mirrormq status, or profile the broker with mirrormq serve --pprof"},
	{"list_network_interfaces", "the broker uses the system's interfaces: run ip address"},
	{"resolver_info", "the broker uses the system's resolver: see /etc/resolv.conf"},
	{"activate_free_disk_space_monitoring deactivate_free_disk_space_monitoring", "the broker always watches its disk: run rabbitmqctl set_disk_free_limit"},
	{"list_policies_that_match", "run rabbitmqctl list_queues name policy"},
	{
		"list_deprecated_features check_if_any_deprecated_features_are_used check_if_cluster_has_classic_queue_mirroring_policy",
		"no feature is deprecated: leave this command out",
	},
	{"directories", "its plugins are built in: run rabbitmq-plugins list"},
}

// replacementOf returns what to do instead of a command, or "".
func replacementOf(name string) string {
	for _, r := range replacements {
		if slices.Contains(strings.Fields(r.commands), name) {
			return r.instead
		}
	}
	return ""
}

// unsupported returns the one-line error of a command that can't do what its arguments ask for.
func unsupported(format string, args ...any) error {
	return &ctlError{exitUnavailable, "Error: " + fmt.Sprintf(format, args...), true}
}
