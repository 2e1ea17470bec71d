package serve

import (
	"cmp"
	"io"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/rabbitconf"
	"github.com/mirrormq/mirrormq/cli/internal/redact"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/host/machine"
	"github.com/mirrormq/mirrormq/internal/model/tlsconf"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// envName returns the environment variable for a flag of serve.
func envName(flag string) []string {
	return []string{"MIRRORMQ_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))}
}

// serveFlags returns the flags of the command "serve". Flags for sizes and for shares of memory are
// strings, and serveConfig parses them. That way the command line, environment variables and the
// configuration file all produce the same errors.
func serveFlags() []cli.Flag {
	text := func(name, value, use string) cli.Flag {
		return &cli.StringFlag{Name: name, EnvVars: envName(name), Value: value, Usage: use}
	}
	duration := func(name string, value time.Duration, use string) cli.Flag {
		return &cli.DurationFlag{Name: name, EnvVars: envName(name), Value: value, Usage: use}
	}
	flags := []cli.Flag{
		&cli.StringFlag{Name: "config", EnvVars: envName("config"), Usage: "read flags from the YAML file `PATH`; the command line and variables take precedence"},
		text("rabbitmq-config", "", "read RabbitMQ's files in `DIR` and its variables, and use its defaults; all other flags take precedence"),
		&cli.StringFlag{Name: "name", EnvVars: envName("name"), Usage: "`NAME` of the broker; keep it stable", DefaultText: "the host's name"},
		text("data", "mirrormq-data", "keep the broker's data in `DIR`, one for each broker; created if missing"),
		text("amqp", "127.0.0.1:5672", "listen for AMQP clients at `ADDRESS`; - for none"),
		text("amqps", "", "listen for AMQP clients with TLS at `ADDRESS`; - for none"),
		text("tls-cert", "", "certificate for --amqps, --https and all other listeners with TLS: PEM file at `PATH`; reloaded automatically when renewed"),
		text("tls-key", "", "key of --tls-cert: PEM file at `PATH`"),
		text("tls-client-ca", "", "clients of "+certificateFlags()+" must show a certificate that this CA signed: PEM file at `PATH`"),
		&cli.BoolFlag{Name: "tls-client-optional", EnvVars: envName("tls-client-optional"), Usage: "with --tls-client-ca, also let clients without a certificate log in with a password"},
		text(tlsconf.Flag, "", "`SETTINGS` for versions, ciphers, revocation and further certificates: a YAML mapping with the keys of rabbitmq.conf"),
		text("logins", "", "`SETTINGS` for certificates, OAuth 2, LDAP or an HTTP service: a YAML mapping with the keys of rabbitmq.conf; put it into --config"),
		text("proxy-from", "", "AMQP connections from the addresses and networks in `LIST` must begin with a header of the PROXY protocol"),
		&cli.StringFlag{Name: "advertise-amqp", EnvVars: envName("advertise-amqp"), Usage: "`HOST[:PORT]` that the cluster gives clients for --amqp; set it behind NAT or a proxy; - for none", DefaultText: "same as --amqp; if that is a wildcard, this broker's host in --cluster"},
		&cli.StringFlag{Name: "advertise-amqps", EnvVars: envName("advertise-amqps"), Usage: "`HOST[:PORT]` that the cluster gives clients for --amqps", DefaultText: "the host of --advertise-amqp, or same as --amqps"},
		text("admin-user", "", "create the administrator `NAME` in place of guest, if there are no other users"),
		text("admin-password-file", "", "read the password of --admin-user from `PATH`"),
		text("admin-password", "", "the administrator's `PASSWORD`; use the environment variable, because other users can see the command line"),
		text("load-definitions", "", "import definitions in RabbitMQ's format from the file or directory `PATH`, unless they equal the definitions that the cluster loaded last; deletes nothing"),
		text("http", "127.0.0.1:15672", "serve the web page, the HTTP API, metrics and health at `ADDRESS`; - for none"),
		text("https", "", "serve the same as --http, with TLS, at `ADDRESS`; - for none"),
		&cli.StringFlag{Name: "prometheus", EnvVars: envName("prometheus"), Usage: "`ADDRESS` for metrics, also under RabbitMQ's names, which its dashboards query; - for none", DefaultText: defaultPrometheus + ", if --http has port 15672"},
		text("prometheus-tls", "", "serve the same as --prometheus, with TLS, at `ADDRESS`; - for none"),
		text("fsync", "always", "`WHEN` a write counts as durable: always; interval (a power loss may lose the writes of one --fsync-interval); never (a power loss may lose more)"),
		duration("fsync-interval", 100*time.Millisecond, "`TIME` between fsyncs with --fsync interval"),
		duration("commit-delay", 0, "delay publishes up to `TIME` after the previous batch, to share fsyncs; saves work, and lowers latency under overload"),
		text("ack-quorum", "majority", "confirm a publish once `QUORUM` has it: leader, a number of replicas, majority or all"),
		&cli.IntFlag{Name: "default-delivery-limit", EnvVars: envName("default-delivery-limit"), Usage: "redeliver a message up to `N` times in quorum queues that set no limit; give each broker the same value", DefaultText: "no limit"},
		text("default-queue-type", "classic", "`TYPE` of queues that are declared without one, unless their vhost sets it: classic, quorum or stream; give each broker the same value"),
		&cli.StringFlag{
			Name: "cluster-name", EnvVars: envName("cluster-name"), DefaultText: "the stored name, or a unique one",
			Usage: "`NAME` of the cluster, for federation and metrics; give each broker the same value",
		},
		text("max-message-size", "16MiB", "largest body: `SIZE` up to 512MiB; the broker needs 16 times as much memory"),
		text("memory-high-watermark", "0.4", "block publishers above this `SHARE` of the machine's or the cgroup's memory, or above a size (2GiB)"),
		text("disk-free-limit", "512MiB", "block publishers when less than `SIZE` is free"),
		duration("heartbeat", time.Minute, "heartbeat `TIME` offered to clients; 0s for none"),
		duration("consumer-timeout", 0, "longest `TIME` that a consumer may hold a message, unless the consumer, its queue or a policy sets a time; 0s for no limit"),
		text("subscriber-limit", "auto", "disconnect a subscriber of MQTT, STOMP or AMQP 1.0 if more than `SIZE` waits in memory for it; auto for the furthest behind when memory runs short; 0 for no limit"),
		text("replay-rate", "32MiB", "while queues get messages, the replays of streams share `SIZE` a second for each processor; 0 for no limit"),
		text("frame-max", "131072", "largest frame `SIZE` offered to clients, at least 4096"),
		&cli.IntFlag{Name: "channel-max", EnvVars: envName("channel-max"), Value: 2047, Usage: "offer clients up to `N` channels per connection"},
		&cli.IntFlag{Name: "max-connections", EnvVars: envName("max-connections"), Usage: "allow up to `N` open connections of clients", DefaultText: "as many as the open-file limit and the memory allow"},
		text("log-level", "info", "`LEVEL`: debug, info, warn or error"),
		text("log-format", "text", "`FORMAT`: text or json"),
		&cli.BoolFlag{Name: startupLinesFlag, EnvVars: envName(startupLinesFlag), Usage: "once ready, print RabbitMQ's line \"Server startup complete\" on standard output, for tools that wait for it"},
		text("pprof", "", "`ADDRESS` for Go's profiler, which has no password; none if not given"),
		duration("stop-timeout", 30*time.Second, "`TIME` that a clean stop may take; a supervisor should wait a little longer"),
		text("cluster", "", "form a cluster of the brokers in `LIST`, such as b1=host1:6222,b2=host2:6222,b3=host3:6222; give each broker the same list"),
		text("join", "", "join a running cluster through the --backbone `ADDRESS` of any of its brokers, such as host1:6222, or a comma-separated list; needs an empty data directory"),
		&cli.StringFlag{Name: "backbone", EnvVars: envName("backbone"), Usage: "listen for the other brokers at `ADDRESS`", DefaultText: "this broker's address in --cluster, or :6222 with --join"},
		text("cluster-secret-file", "", "read the secret that the brokers share from `PATH`; required unless the brokers use TLS or all listen on loopback"),
		text("cluster-secret", "", "the `SECRET` itself; use the environment variable, because other users can see the command line"),
		text("cluster-tls-cert", "", "certificate for TLS between the brokers, for this broker's host in --cluster: PEM file at `PATH`"),
		text("cluster-tls-key", "", "key of --cluster-tls-cert: PEM file at `PATH`"),
		text("cluster-tls-ca", "", "the CA that signs the certificates of all brokers: PEM file at `PATH`"),
		duration("publish-timeout", 30*time.Second, "nack a publish if neither it nor an earlier one is completed within `TIME`"),
	}
	flags = slices.Concat(flags, natsFlags(), placementFlags(), foundingFlags(), partitionFlags(), pageFlags(), linkFlags(), eventFlags(), protocolFlags(), seedFlags())
	return append(flags, &cli.BoolFlag{Name: "check", Usage: "say what the broker would do, or what is wrong, and change nothing"})
}

// natsFlags returns the flags for an external NATS cluster.
func natsFlags() []cli.Flag {
	text := func(name, value, use string) cli.Flag {
		return &cli.StringFlag{Name: name, EnvVars: envName(name), Value: value, Usage: use}
	}
	return []cli.Flag{
		text("nats", "", "use the external NATS cluster at `URL` as the backbone; a comma-separated list names several of its servers"),
		text("nats-creds", "", "log in at --nats with the credentials file at `PATH`, which holds a user's JWT and seed"),
		text("nats-nkey", "", "log in at --nats with the NKey seed in the file at `PATH`"),
	}
}

// pageFlags returns the flags for the web page and the HTTP API.
func pageFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "http-path-prefix", EnvVars: envName("http-path-prefix"), Usage: "also serve all of --http and --https below `PATH`, such as /mq, for a proxy"},
		&cli.DurationFlag{Name: "http-session-time", EnvVars: envName("http-session-time"), Value: 8 * time.Hour, Usage: "a session of the web page ends after `TIME`"},
		&cli.StringFlag{Name: "hsts", EnvVars: envName("hsts"), Usage: "send `POLICY` in the header Strict-Transport-Security, such as max-age=31536000"},
		&cli.StringFlag{Name: "cors-origins", EnvVars: envName("cors-origins"), Usage: "let the pages of the origins in `LIST` use the HTTP API; * for all"},
		&cli.DurationFlag{Name: "cors-max-age", EnvVars: envName("cors-max-age"), Value: 30 * time.Minute, Usage: "a browser may remember for `TIME` that a page is allowed"},
	}
}

// readPageFlags copies the flags of pageFlags into a configuration.
func readPageFlags(c *cli.Context, config *broker.Config) {
	config.HTTPPathPrefix = c.String("http-path-prefix")
	config.HTTPSessionTime = c.Duration("http-session-time")
	config.HSTS = c.String("hsts")
	config.CORSOrigins = splitList(c.String("cors-origins"))
	config.CORSMaxAge = c.Duration("cors-max-age")
}

// readEventFlags copies the flags of eventFlags into a configuration.
func readEventFlags(c *cli.Context, config *broker.Config) {
	config.PrometheusPerObject = c.Bool("prometheus-per-object")
	config.PrometheusLogin = c.Bool("prometheus-login")
	if !c.IsSet("prometheus-login") { // The default port is open although nobody has asked for it.
		config.PrometheusLogin = c.String("prometheus") == "" && c.String("prometheus-tls") == "" && !config.PrometheusPerObject
	}
	config.EventExchange = c.Bool("event-exchange")
	config.EventVhost = c.String("event-vhost")
	config.EventProtocol = c.String("event-protocol")
	config.OTLPEndpoint = c.String("otlp-endpoint")
	config.StampTime = cmdline.Keyword(c, "stamp-time")
	config.StampBroker = cmdline.Keyword(c, "stamp-broker")
}

// eventFlags returns the flags for monitors: series, events, traces and stamps.
func eventFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "prometheus-per-object", EnvVars: envName("prometheus-per-object"), Usage: "serve a series for each queue, channel and connection at /metrics of --prometheus"},
		&cli.BoolFlag{
			Name: "prometheus-login", EnvVars: envName("prometheus-login"), Value: true, DefaultText: "on, unless another flag --prometheus… is given",
			Usage: "at --prometheus, serve the names of queues, links and clients only after a login",
		},
		&cli.BoolFlag{Name: "event-exchange", EnvVars: envName("event-exchange"), Usage: "publish events to the exchange amq.rabbitmq.event"},
		&cli.StringFlag{Name: "event-vhost", EnvVars: envName("event-vhost"), Usage: "put that exchange into `VHOST` instead of the default vhost"},
		&cli.StringFlag{Name: "event-protocol", EnvVars: envName("event-protocol"), Value: "amqp_0_9_1", Usage: "the `FORM` of events: amqp_0_9_1 for headers, or amqp_1_0 for message annotations"},
		&cli.StringFlag{Name: "otlp-endpoint", EnvVars: envName("otlp-endpoint"), Usage: "let traces send spans to the OpenTelemetry collector at this `URL`"},
		&cli.StringFlag{Name: "stamp-time", EnvVars: envName("stamp-time"), DefaultText: "never", Usage: "`WHEN` a publish gets the time of its arrival as timestamp and timestamp_in_ms: if-missing or always"},
		&cli.StringFlag{Name: "stamp-broker", EnvVars: envName("stamp-broker"), DefaultText: "never", Usage: "`WHEN` a publish gets this broker's name as x-routed-by: if-missing or always"},
	}
}

// linkFlags returns the flags for shovels and federation links.
func linkFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "shovels", EnvVars: envName("shovels"), Usage: "static `SHOVELS`: a YAML mapping from each name to a shovel's keys; put it into --config"},
		&cli.StringFlag{Name: "link-tls", EnvVars: envName("link-tls"), Usage: "default TLS `OPTIONS` for the URIs of shovels and upstreams, such as cacertfile=ca.pem&certfile=own.pem"},
	}
}

// placementFlags returns the flags that say where the replicas of queues go.
func placementFlags() []cli.Flag {
	return []cli.Flag{
		&cli.IntFlag{Name: "groups", EnvVars: envName("groups"), Usage: "queue groups: `N` replicated logs that queues are spread over", DefaultText: "1 alone; in a cluster one for each broker, and at least 3"},
		&cli.StringFlag{
			Name: "queue-placement", EnvVars: envName("queue-placement"), Value: "by-load",
			Usage: "`HOW` queues get their groups: by-load (together, until their load parts them) or even (by number, and only commands move them); give each broker the same value",
		},
		&cli.IntFlag{Name: "copies", EnvVars: envName("copies"), Usage: "keep each queue on `N` brokers of the cluster", DefaultText: "3, all brokers if there are fewer, or the stored number"},
		&cli.BoolFlag{Name: "standby", EnvVars: envName("standby"), Usage: "with --join: become a standby at another site, which has a replica of everything and serves no clients"},
		&cli.StringFlag{Name: "zone", EnvVars: envName("zone"), Usage: "`NAME` of this broker's failure domain; each queue's replicas are spread over the zones"},
	}
}

// foundingFlags returns the flags that say how brokers find each other, and when they found a cluster.
func foundingFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{
			Name: "founders", EnvVars: envName("founders"), DefaultText: "all",
			Usage: "`WHICH` listed brokers must run to found a cluster: all, or majority, which can found a second cluster after lost disks",
		},
		&cli.StringFlag{
			Name: "discover", EnvVars: envName("discover"),
			Usage: "compute --cluster from this broker's numbered `ADDRESS`, such as mq-0.brokers:6222, and --cluster-size; with --standby, an empty broker takes the role that those brokers have",
		},
		&cli.IntFlag{
			Name: "cluster-size", EnvVars: envName("cluster-size"), DefaultText: "none",
			Usage: "with --discover, the first `N` brokers found the cluster, and further ones join it",
		},
	}
}

// partitionFlags returns the flags that say what happens when brokers can't reach each other.
func partitionFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{
			Name: "pause-minority", EnvVars: envName("pause-minority"), Value: true, DefaultText: "true, except in a cluster of two",
			Usage: "while this broker can't reach a majority, close its clients' connections and refuse new ones, so that they use other brokers; =false keeps them waiting",
		},
		&cli.DurationFlag{
			Name: "memory-queue-grace", EnvVars: envName("memory-queue-grace"), DefaultText: "65s; 5s for temporary queues; 2s after a crash",
			Usage: "delete the in-memory queues of a broker that is unreachable for `TIME`; give each broker the same value",
		},
		&cli.DurationFlag{
			Name: "unacked-grace", EnvVars: envName("unacked-grace"), DefaultText: "5s while other brokers reach it, else at once",
			Usage: "requeue the unacked messages of a broker that is unreachable for `TIME`; give each broker the same value",
		},
	}
}

// seedFlags returns the flags for guest, and for the first user and vhost of a new cluster.
func seedFlags() []cli.Flag {
	text := func(name, standard, use string) cli.Flag {
		return &cli.StringFlag{Name: name, EnvVars: envName(name), DefaultText: standard, Usage: "at the first start, " + use}
	}
	return []cli.Flag{
		&cli.BoolFlag{Name: "remote-guest", EnvVars: envName("remote-guest"), Usage: "let guest log in from other hosts"},
		&cli.BoolFlag{Name: "nearby-guest", EnvVars: envName("nearby-guest"), Usage: "let guest log in from this machine's own private networks, such as a container's"},
		&cli.BoolFlag{Name: "no-guest", EnvVars: envName("no-guest"), Usage: "at the first start, remove guest, unless --load-definitions defines that user"},
		text("guest-password", "guest", "give guest this `PASSWORD`; use the environment variable, because other users can see the command line"),
		text("default-vhost", "/", "create the vhost `NAME` in place of /"),
		text("default-tags", "administrator", "give --admin-user these `TAGS`, separated by commas; - for none"),
		text("default-configure", ".*", "let the first user configure names that match `PATTERN`"),
		text("default-write", ".*", "let the first user write to names that match `PATTERN`"),
		text("default-read", ".*", "let the first user read from names that match `PATTERN`"),
	}
}

// defaultPrometheus uses RabbitMQ's port for metrics.
const defaultPrometheus = "127.0.0.1:15692"

// prometheusBeside returns the default of --prometheus. It disables the listener if HTTP has a
// non-default port, because another broker on this machine may need the metrics port.
func prometheusBeside(http string) string {
	first, _, _ := strings.Cut(http, ",")
	if _, port, err := net.SplitHostPort(first); err != nil || port != "15672" {
		return "-"
	}
	return defaultPrometheus
}

// serveConfig builds the broker's configuration from the flags and the configuration file.
func serveConfig(c *cli.Context) (broker.Config, configFile, error) {
	file, err := readConfig(c, c.String("config"))
	if err := file.preferGiven(c); err != nil {
		return broker.Config{}, file, err
	}
	if err == nil {
		err = file.readRabbitMQ(c)
	}
	config, flagsError := flagsConfig(c)
	config.RabbitMQNode = rabbitMQNode(c)
	if err = exit.Join(err, file.origins.locate(flagsError)); err != nil {
		return broker.Config{}, file, err
	}
	if err := config.Validate(); err != nil {
		return broker.Config{}, file, file.origins.locate(&exit.Error{Code: exit.Usage, Err: err})
	}
	return config, file, refuseUnused(c, &config)
}

// flagsConfig converts the flags to a configuration. It checks each value on its own, not in
// combination with other flags. The error lists every flag that fails this check.
func flagsConfig(c *cli.Context) (broker.Config, error) {
	var errs []error
	refuse := func(err error) { errs = append(errs, err) }
	config := broker.Config{
		Name: c.String("name"), Data: c.String("data"), Zone: c.String("zone"), Standby: c.Bool("standby"),
		AMQP: c.String("amqp"), AMQPS: strings.TrimPrefix(c.String("amqps"), "-"), HTTP: c.String("http"), HTTPS: strings.TrimPrefix(c.String("https"), "-"),
		Prometheus:    cmp.Or(c.String("prometheus"), prometheusBeside(c.String("http"))),
		PrometheusTLS: strings.TrimPrefix(c.String("prometheus-tls"), "-"),
		AdvertiseAMQP: c.String("advertise-amqp"), AdvertiseAMQPS: c.String("advertise-amqps"),
		TLSCert: c.String("tls-cert"), TLSKey: c.String("tls-key"), TLSClientCA: c.String("tls-client-ca"),
		ClusterTLSCert: c.String("cluster-tls-cert"), ClusterTLSKey: c.String("cluster-tls-key"), ClusterTLSCA: c.String("cluster-tls-ca"),
		Fsync: cmdline.Keyword(c, "fsync"), FsyncInterval: c.Duration("fsync-interval"), AckQuorum: cmdline.Keyword(c, "ack-quorum"),
		ConsumerTimeout: c.Duration("consumer-timeout"), QueuePlacement: cmdline.Keyword(c, "queue-placement"),
		Groups: c.Int("groups"), Copies: c.Int("copies"), Heartbeat: c.Duration("heartbeat"), ChannelMax: c.Int("channel-max"), MaxConnections: c.Int("max-connections"),
		LoadDefinitions: c.String("load-definitions"), LinkTLS: c.String("link-tls"),
		Backbone: c.String("backbone"), NATS: c.String("nats"), NATSCreds: c.String("nats-creds"), NATSNKey: c.String("nats-nkey"),
		PublishTimeout: c.Duration("publish-timeout"), CommitDelay: c.Duration("commit-delay"),
		PauseMinority: givenBool(c, "pause-minority"), MemoryQueueGrace: c.Duration("memory-queue-grace"), UnackedGrace: c.Duration("unacked-grace"),
		RemoteGuest: c.Bool("remote-guest"), NearbyGuest: c.Bool("nearby-guest"), DefaultDeliveryLimit: c.Int("default-delivery-limit"),
		DefaultQueueType: cmdline.Keyword(c, "default-queue-type"), ClusterName: c.String("cluster-name"),
		Founders: cmdline.Keyword(c, "founders"), Discover: c.String("discover"), ClusterSize: c.Int("cluster-size"),
		Seed: broker.Seed{
			GuestPassword: c.String("guest-password"), NoGuest: c.Bool("no-guest"), Vhost: c.String("default-vhost"), Tags: c.String("default-tags"),
			Configure: c.String("default-configure"), Write: c.String("default-write"), Read: c.String("default-read"),
		},
	}
	readPageFlags(c, &config)
	readEventFlags(c, &config)
	var err error
	config.Logger, err = newLogger(c)
	refuse(err)
	config.MemoryLimit, config.MemoryShare, err = parseWatermark(c.String("memory-high-watermark"), machine.Memory())
	refuse(setting.AboutFlag("memory-high-watermark", err))
	var frameMax int64
	for _, size := range []struct {
		flag     string
		to       *int64
		min, max int64
	}{
		{"max-message-size", &config.MaxMessageSize, 1, broker.MaxMessageSizeLimit},
		{"disk-free-limit", &config.DiskFreeLimit, 0, 1 << 60},
		{"replay-rate", &config.ReplayRate, 0, 1 << 40},
		{"frame-max", &frameMax, 4096, 1 << 30},
	} {
		n, err := bytesize.Parse(c.String(size.flag))
		switch {
		case err != nil:
			refuse(badFlag(size.flag, "--%s: %w", size.flag, err))
		case n < size.min || n > size.max:
			refuse(badFlag(size.flag, "--%s %s: from %s to %s",
				size.flag, c.String(size.flag), bytesize.Format(size.min), bytesize.Format(size.max)))
		}
		*size.to = n
	}
	config.Cluster, err = parseCluster(c.String("cluster"))
	refuse(err)
	config.Join, config.ProxyFrom, config.TLSClientOptional = splitList(c.String("join")), splitList(c.String("proxy-from")), c.Bool("tls-client-optional")
	errs = append(errs, readMappings(c, &config)...)
	config.ClusterSecret, err = clusterSecret(c)
	refuse(err)
	config.FrameMax = int(frameMax)
	config.DiskFreeLimit = max(config.DiskFreeLimit, 1) // The broker would replace 0 by its default.
	config.SubscriberLimit, err = parseSubscriberLimit(c.String("subscriber-limit"))
	refuse(err)
	config.Heartbeat = cmp.Or(config.Heartbeat, broker.NoHeartbeat)
	config.ReplayRate = cmp.Or(config.ReplayRate, -1)
	config.AdminUser, config.AdminPassword, err = firstAdmin(c)
	refuse(err)
	return config, exit.Join(append(errs, checkServe(c, &config)...)...)
}

// splitList returns the items of a list that has commas between them.
func splitList(list string) (items []string) {
	for item := range strings.SplitSeq(list, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// mappingFlags lists the flags whose value is a mapping, each with an example.
var mappingFlags = map[string]string{
	rabbitconf.LoginsFlag:    "auth_backends.1: ldap",
	rabbitconf.ProtocolsFlag: "stomp.default_vhost: shop",
	tlsconf.Flag:             "ssl_options.versions.1: tlsv1.3",
	rabbitconf.ShovelsFlag:   "north: {src-queue: orders, …}",
}

// readMappings copies the mappingFlags into a configuration, and returns an error or nil for each.
func readMappings(c *cli.Context, config *broker.Config) []error {
	var logins, options, shovels error
	config.Logins, logins = parseMapping(rabbitconf.LoginsFlag, c.String(rabbitconf.LoginsFlag))
	config.TLSOptions, options = parseMapping(tlsconf.Flag, c.String(tlsconf.Flag))
	config.Shovels, shovels = parseShovels(c.String(rabbitconf.ShovelsFlag))
	return []error{logins, options, readProtocols(c, config), shovels}
}

// parseMapping parses a flag's mapping in YAML or JSON. Its errors quote no value, which may be a secret.
func parseMapping(flag, text string) (map[string]string, error) {
	var nodes map[string]yaml.Node
	if yaml.Unmarshal([]byte(text), &nodes) != nil {
		return nil, badFlag(flag, "--%s: want one line KEY: VALUE for each key, such as %s", flag, mappingFlags[flag])
	}
	settings := make(map[string]string)
	for key, node := range nodes {
		settings[key] = node.Value
		if node.Kind != yaml.ScalarNode {
			return nil, badFlag(flag, "--%s: %s needs a single value: write the whole key on one line, and a query 'in quotes'", flag, key)
		}
	}
	return settings, nil
}

// parseCluster parses a list of names and addresses. It returns nil if the list is empty.
func parseCluster(list string) (map[string]string, error) {
	if list == "" {
		return nil, nil
	}
	brokers := make(map[string]string)
	for _, item := range strings.Split(list, ",") {
		name, address, ok := strings.Cut(strings.TrimSpace(item), "=")
		if _, _, err := net.SplitHostPort(address); !ok || name == "" || err != nil {
			return nil, badFlag("cluster", "--cluster: %q is not NAME=HOST:PORT", item)
		}
		if _, twice := brokers[name]; twice {
			return nil, badFlag("cluster", "--cluster: %q is listed twice", name)
		}
		brokers[name] = address
	}
	return brokers, nil
}

// givenBool returns a flag's value, or nil if the flag is not set.
func givenBool(c *cli.Context, flag string) *bool {
	if !c.IsSet(flag) {
		return nil
	}
	return new(c.Bool(flag))
}

// checkServe rejects unknown keywords, and zero values that the broker would treat as unset. The
// broker checks the rest itself.
func checkServe(c *cli.Context, config *broker.Config) (errs []error) {
	errs = append(errs, oneOf("fsync", config.Fsync, "always", "interval", "never"))
	if n, err := strconv.Atoi(config.AckQuorum); err != nil || n < 1 {
		errs = append(errs, oneOf("ack-quorum", config.AckQuorum, "leader", "majority", "all", "1"))
	}
	for _, flag := range []string{"fsync-interval", "stop-timeout", "http-session-time"} {
		if c.IsSet(flag) && c.Duration(flag) <= 0 {
			errs = append(errs, badFlag(flag, "--%s %v: must be above 0", flag, c.Duration(flag)))
		}
	}
	for _, flag := range []string{"groups", "copies", "channel-max", "max-connections"} {
		if c.IsSet(flag) && c.Int(flag) < 1 {
			errs = append(errs, badFlag(flag, "--%s %d: at least 1", flag, c.Int(flag)))
		}
	}
	for _, flag := range []string{"data", "amqp", "http"} {
		if c.String(flag) == "" {
			hint := ""
			if flag != "data" {
				hint = "to disable this listener, write --" + flag + " -"
			}
			errs = append(errs, setting.AboutFlag(flag, exit.Errorf(exit.Usage, hint, "--%s is empty", flag)))
		}
	}
	return errs
}

// oneOf checks that a flag has one of the allowed keywords.
func oneOf(flag, value string, allowed ...string) error {
	return setting.AboutFlag(flag, cmdline.OneOf(flag, value, allowed...))
}

func newLogger(c *cli.Context) (*slog.Logger, error) {
	level := &slog.LevelVar{}
	if err := oneOf("log-level", cmdline.Keyword(c, "log-level"), "debug", "info", "warn", "error"); err != nil {
		return nil, err
	}
	if err := level.UnmarshalText([]byte(cmdline.Keyword(c, "log-level"))); err != nil {
		return nil, err
	}
	if err := oneOf("log-format", cmdline.Keyword(c, "log-format"), "text", "json"); err != nil {
		return nil, err
	}
	return slog.New(adjustable{logHandler(c, c.App.ErrWriter, level), level}), nil
}

// logHandler returns a handler that writes in the format of --log-format.
func logHandler(c *cli.Context, w io.Writer, level slog.Leveler) slog.Handler {
	options := &slog.HandlerOptions{Level: level, ReplaceAttr: redact.Attr}
	if cmdline.Keyword(c, "log-format") == "json" {
		return slog.NewJSONHandler(ui.Escaping(w), options)
	}
	return slog.NewTextHandler(w, options)
}

// parseSubscriberLimit returns the value for broker.Config.SubscriberLimit.
func parseSubscriberLimit(text string) (int64, error) {
	if text == "auto" {
		return 0, nil
	}
	n, err := bytesize.Parse(text)
	if err != nil || n < 0 || n > 1<<40 {
		return 0, badFlag("subscriber-limit", "--subscriber-limit %s: give auto, or a size from 0 to 1TiB, such as 32MiB", text)
	}
	return cmp.Or(n, -1), nil
}
