package serve

import "github.com/mirrormq/mirrormq/cli/internal/help"

// Help arranges the help of the command "serve". Each flag belongs to one group.
var Help = help.Layout{
	Short: []string{
		"data", "config", "amqp", "http", "name", "cluster", "join", "cluster-secret-file",
		"admin-user", "admin-password-file", "log-level", "check",
	},
	First: []string{"data", "config", "check", "name", "rabbitmq-config", "load-definitions", "default-queue-type"},
	Groups: []help.Group{
		{Title: "Listeners", Flags: []string{"amqp", "http", "prometheus", "prometheus-per-object", "prometheus-login", "advertise-amqp"}},
		{Title: "Cluster", Flags: []string{
			"cluster", "founders", "join", "discover", "cluster-size", "cluster-name",
			"cluster-secret-file", "cluster-secret", "backbone", "copies", "groups", "queue-placement", "zone", "standby",
			"nats", "nats-creds", "nats-nkey",
		}},
		{Title: "Network partitions", Flags: []string{"pause-minority", "memory-queue-grace", "unacked-grace"}},
		{Title: "First user and vhost", Flags: []string{
			"admin-user", "admin-password-file", "admin-password", "remote-guest", "nearby-guest", "no-guest", "guest-password",
			"default-vhost", "default-tags", "default-configure", "default-write", "default-read",
		}},
		{Title: "TLS for clients", Flags: []string{
			"amqps", "https", "prometheus-tls", "tls-cert", "tls-key", "tls-client-ca", "tls-client-optional", "tls-options", "advertise-amqps",
		}},
		{Title: "Protocols beside AMQP", Flags: protocolFlagNames()},
		{Title: "Logins", Flags: []string{"logins", "proxy-from"}},
		{Title: "TLS between brokers", Flags: []string{"cluster-tls-cert", "cluster-tls-key", "cluster-tls-ca"}},
		{Title: "Web page", Flags: []string{"http-path-prefix", "http-session-time", "hsts", "cors-origins", "cors-max-age"}},
		{Title: "Shovels and federation", Flags: []string{"shovels", "link-tls"}},
		{Title: "Events and traces", Flags: []string{"event-exchange", "event-vhost", "event-protocol", "otlp-endpoint", "stamp-time", "stamp-broker"}},
		{Title: "Limits", Flags: []string{
			"memory-high-watermark", "disk-free-limit", "max-message-size", "max-connections", "consumer-timeout",
			"default-delivery-limit", "subscriber-limit", "replay-rate", "heartbeat", "channel-max", "frame-max",
		}},
		{Title: "Durability", Flags: []string{"ack-quorum", "fsync", "fsync-interval", "commit-delay", "publish-timeout"}},
		{Title: "Logging and the process", Flags: []string{"log-level", "log-format", startupLinesFlag, "stop-timeout", "pprof"}},
	},
	Details: `--admin-user creates the first user if you can't run commands on this machine. The
broker then deletes guest, unless guest's password was changed. The flag is ignored
once a user other than guest exists.

SIGTERM or Ctrl-C stops the broker cleanly: it notifies clients and syncs the log. A
second signal stops it at once, which loses no confirmed messages. If the broker has
no terminal, SIGHUP reloads certificates, secrets and the log level.

Examples for production:
   mirrormq serve --rabbitmq-config /etc/rabbitmq
   mirrormq serve --amqps 0.0.0.0:5671 --https 0.0.0.0:15671 --tls-cert cert.pem --tls-key key.pem
   mirrormq serve --admin-user root --admin-password-file /run/secrets/mirrormq
   MIRRORMQ_DATA=/var/lib/mirrormq MIRRORMQ_LOG_FORMAT=json mirrormq serve`,
}
