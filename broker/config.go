package broker

import (
	"log/slog"
	"maps"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/address"
	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/membership"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/listeners"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/host/certificates"
	"github.com/mirrormq/mirrormq/internal/host/machine"
	"github.com/mirrormq/mirrormq/internal/host/sockets"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/model/tlsconf"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/log"
)

// Configuration limits.
const (
	// MaxMessageSizeLimit is the largest value of Config.MaxMessageSize.
	MaxMessageSizeLimit = 512 << 20
	// MinClusterSecret is the minimum length of a new cluster's secret, in bytes. An existing
	// cluster works with a shorter one, and warns.
	MinClusterSecret = membership.MinSecret
)

// FormatLevel is the format level that a cluster reaches once all its brokers run this release.
const FormatLevel = topology.FormatLevel

// Config configures a broker. The zero value of a field means its default. Start validates all
// fields before it changes anything.
type Config struct {
	// Name is the broker's name in its cluster: letters, digits, '-', '_', '.'
	// and '@'. Default: the host's name.
	Name string
	// RabbitMQNode is a second name by which RabbitMQ's tools on this machine may address the broker.
	RabbitMQNode string
	// Data is the directory for the write-ahead log and the broker's other files. It is created if
	// absent. Required.
	Data string
	// AMQP is the address of the AMQP listener. Default 127.0.0.1:5672; "-" for none. Each field for a
	// listener may hold several addresses, with commas between them. The broker advertises the first.
	AMQP string
	// AMQPS is the address of the AMQP listener with TLS. Default none.
	AMQPS string
	// AdvertiseAMQP and AdvertiseAMQPS are the addresses (HOST or HOST:PORT) at which clients reach
	// the two listeners. A cluster sends them to clients, so that a client can fail over to another
	// broker. Default: AMQP and AMQPS, with a wildcard host replaced by the backbone's host. If only
	// AdvertiseAMQP is set, its host is used for AMQPS too. "-" advertises nothing.
	AdvertiseAMQP, AdvertiseAMQPS string
	// STOMP and WebSTOMP are the addresses of the listeners for STOMP, over TCP and over WebSocket. STOMPS
	// and WebSTOMPS are those with TLS. Default none.
	STOMP, STOMPS, WebSTOMP, WebSTOMPS string
	// MQTT, MQTTS, WebMQTT and WebMQTTS are the same for MQTT.
	MQTT, MQTTS, WebMQTT, WebMQTTS string
	// WebAMQP and WebAMQPS are the addresses of the listeners for AMQP 0-9-1 and 1.0 over WebSocket, without and
	// with TLS. Default none.
	WebAMQP, WebAMQPS string
	// Stream and Streams are the addresses of the listeners for the stream protocol, without and with TLS.
	Stream, Streams string
	// Protocols holds the other settings of these protocols, with the keys of rabbitmq.conf, such as stomp.default_user.
	Protocols map[string]string
	// TLSCert and TLSKey are PEM files, required with TLS. A running broker reloads these
	// and all other certificate files when they change.
	TLSCert, TLSKey string
	// TLSClientCA is a PEM file. If it is set, clients of AMQPS, STOMPS, MQTTS and Streams must present a certificate that this CA
	// signed, unless TLSClientOptional is set.
	TLSClientCA       string
	TLSClientOptional bool
	// TLSOptions holds further settings for the listeners with TLS, with the keys of rabbitmq.conf, such as
	// ssl_options.versions.1 or management.ssl.certfile. A listener with a certfile needs no TLSCert.
	TLSOptions map[string]string
	// Logins holds the settings for certificates, OAuth 2, LDAP and an HTTP service, with the keys of
	// rabbitmq.conf, such as auth_backends.1. Default: the cluster's own users, with passwords.
	Logins map[string]string
	// ProxyFrom lists the IP addresses and networks whose AMQP connections begin with a PROXY header.
	ProxyFrom []string
	// HTTP is the address of metrics, health and the management API. Default
	// 127.0.0.1:15672; "-" for none.
	HTTP string
	// HTTPS is like HTTP, but with TLS. Default none.
	HTTPS string
	// HTTPPathPrefix, such as "/mq", makes HTTP and HTTPS also serve all their paths below it. Default none.
	HTTPPathPrefix string
	// HTTPSessionTime is how long a session of the web page lasts. Default 8 hours.
	HTTPSessionTime time.Duration
	// HSTS is the header Strict-Transport-Security for HTTP and HTTPS. Default none.
	HSTS string
	// CORSOrigins lists the origins, such as "https://ops.example.com", whose pages may use the HTTP API with a
	// login of their own. "*" stands for all. Default none.
	CORSOrigins []string
	// CORSMaxAge is how long a browser may remember that a page is allowed. Default 0: it asks before each request.
	CORSMaxAge time.Duration
	// Prometheus is the address that serves metrics under RabbitMQ's names, and under MirrorMQ's. If the
	// address is in use, the broker logs a warning and runs without this listener. Default none.
	Prometheus string
	// PrometheusTLS is like Prometheus, but with TLS. The start fails if the address is in use. Default none.
	PrometheusTLS string
	// PrometheusPerObject makes /metrics of these two listeners serve a series for each queue, channel and connection.
	PrometheusPerObject bool
	// PrometheusLogin makes these two listeners ask for a login before they serve the names of queues and other objects.
	PrometheusLogin bool
	// StampTime writes the time of arrival into each publish: into the property timestamp, and the header timestamp_in_ms.
	// StampBroker writes Name into the header x-routed-by. Each is "if-missing" or "always". Default: no stamp.
	StampTime, StampBroker string
	// Fsync sets when a write counts as durable: "always" (default), "interval" or "never". On power
	// loss, "interval" loses at most the writes of the last FsyncInterval, and "never" loses all writes
	// that the operating system had not flushed.
	Fsync         string
	FsyncInterval time.Duration
	// AckQuorum is the default ack quorum of queues: leader, majority, all, or a number up to Copies.
	// It must be the same on all brokers.
	AckQuorum string
	// DefaultDeliveryLimit is the delivery limit of quorum queues whose arguments and policies set none.
	// It should be the same on all brokers. Default: no limit.
	DefaultDeliveryLimit int
	// DefaultQueueType is the type of queues that are declared without one, in vhosts that set no default:
	// "classic" (default), "quorum" or "stream". It should be the same on all brokers.
	DefaultQueueType string
	// ClusterName names the cluster at each start, unless the cluster has federation upstreams. It should
	// be the same on all brokers. Default: the stored name; a new cluster adds a random part to its first broker's name.
	ClusterName string
	// Groups is the number of queue groups. Default: 1 for a standalone broker; in a cluster one for each
	// broker, and at least 3. Once a number is given, joining brokers add no groups. The number never falls.
	Groups int
	// QueuePlacement is "by-load" (default) or "even". With "by-load", the queues of a vhost share a group until their
	// load parts them. With "even", the groups get about equally many new queues, and only a command moves one.
	// It should be the same on all brokers.
	QueuePlacement string
	// Copies is how many brokers have a replica of each queue. Default: 3, or all brokers if there are
	// fewer. An existing data directory keeps its number of replicas.
	Copies int
	// Zone names this broker's failure domain. The cluster spreads each group's replicas over the zones.
	// Default: none.
	Zone string
	// MaxMessageSize is the largest body that a publisher may send, in bytes.
	// Default 16 MiB, at most 512 MiB. Regardless of this setting, a broker refuses bodies larger
	// than a sixteenth of its machine's memory.
	MaxMessageSize int64
	// MemoryLimit is the memory use in bytes above which publishers are blocked. Default: MemoryShare of the
	// machine's memory.
	MemoryLimit int64
	// MemoryShare keeps that limit at a share of the memory, when the control group's limit changes. Default: 0.4
	// without a MemoryLimit, and otherwise 0 for a fixed limit.
	MemoryShare float64
	// DiskFreeLimit is the free space in bytes, of each file system in Data, below which publishers are
	// blocked. Default 512 MiB.
	DiskFreeLimit int64
	// Heartbeat is the interval that the broker proposes in connection.tune, or NoHeartbeat. Default 60 s.
	Heartbeat time.Duration
	// ConsumerTimeout is how long this broker's clients may hold a message without acking it, unless
	// the consumer, the queue or a policy sets a time. Default: no limit.
	ConsumerTimeout time.Duration
	// ReplayRate limits the readers of streams' old messages while queues get messages, in bytes per second
	// and processor. Default 32 MiB. A negative value means no limit.
	ReplayRate int64
	// SubscriberLimit is how many bytes of messages may wait for a clean MQTT session, or in the temporary queues of a
	// connection of STOMP or AMQP 1.0. Beyond it, the subscriber is disconnected. By default, those that are furthest
	// behind are disconnected when the memory runs short. A negative value means no limit.
	SubscriberLimit int64
	// FrameMax is the maximum frame size in bytes that the broker proposes in connection.tune. Default
	// 131072, at least 4096.
	FrameMax int
	// ChannelMax is the largest number of channels of a connection. Default 2047.
	ChannelMax int
	// MaxConnections is how many connections can be open. Default: as many as MemoryLimit and
	// the process's limit on open files allow, where one with TLS takes four times the memory.
	MaxConnections int
	// PublishTimeout is how long a publish waits for a leader or for its ack quorum before it is
	// nacked. The wait for a leader counts towards this timeout only while earlier publishes make no
	// progress. Default 30 s.
	PublishTimeout time.Duration
	// PauseMinority says whether a broker closes its clients' connections and ports while it can't reach a majority
	// of the brokers. The HTTP API stays reachable. With false the clients stay, and most of their requests wait.
	// Default: true, except in a cluster of two.
	PauseMinority *bool
	// MemoryQueueGrace is how long a broker may be unreachable before the cluster deletes its in-memory queues.
	// It should be the same on all brokers. From 1 s to 10 min. Default: 65 s; but 5 s for exclusive and auto-delete
	// queues, and 2 s if the broker's process is known to have ended.
	MemoryQueueGrace time.Duration
	// UnackedGrace is how long a group's leader keeps the consumers of an unreachable broker, with their unacked
	// messages. It should be the same on all brokers. From 1 s to 10 min. Default: 5 s while other brokers reach
	// that broker, and otherwise no time.
	UnackedGrace time.Duration
	// CommitDelay is how long the broker may delay a batch, so that more publishes share one write and
	// fsync. The delay is measured from the previous batch. Default 0: no delay.
	CommitDelay time.Duration
	// Cluster maps the name of every broker, including this one, to its backbone address. It is empty
	// for a standalone broker.
	Cluster map[string]string
	// Founders says which brokers of Cluster must be there to found it: "all" or "majority". A majority
	// waits 10 s for the others. It founds a second cluster if a silent broker has data. A
	// standalone broker in Cluster keeps its data, and the others join it. Default: "all".
	Founders string
	// Discover is this broker's backbone address, with a numbered host such as mq-0.brokers:6222. It
	// replaces Cluster: the brokers have this name and address, with the numbers 0 to ClusterSize - 1.
	// A broker with a higher number joins them. With Standby and Join, these brokers are one of two sites, and found
	// no cluster: an empty one joins as an active broker if its own site is the active one, and otherwise as a standby.
	Discover    string
	ClusterSize int
	// Join lists backbone addresses of a running cluster. A broker with an empty data directory joins
	// that cluster, and reconnects to it on later starts. Cluster must be empty if Join is set.
	Join []string
	// Standby makes an empty broker join as a standby at another site. It keeps a replica of every group without a vote,
	// and serves no clients. From then on the data directory has the role, which a promotion or a switch changes.
	Standby bool
	// Backbone is the address on which this broker listens for the other brokers. Default: this
	// broker's address in Cluster, or :6222 if Join is set.
	Backbone string
	// ClusterSecret is shared by the brokers. A broker without it can't connect.
	ClusterSecret string
	// ClusterTLSCert, ClusterTLSKey and ClusterTLSCA are PEM files for TLS between brokers. Each
	// broker presents a certificate signed by the CA. It must name the broker's host as listed in Cluster.
	// If NATS is set, the files secure the connection to the NATS servers. In that case, three
	// combinations are valid: the CA alone, the certificate and key alone, or all three files.
	ClusterTLSCert, ClusterTLSKey, ClusterTLSCA string
	// NATS is the URL of an external NATS cluster to be used as the backbone.
	NATS string
	// NATSCreds is the path of a credentials file for the login at that cluster, and NATSNKey the path of an NKey seed
	// file. At most one of them is set.
	NATSCreds, NATSNKey string
	// AdminUser and AdminPassword create a first administrator, for brokers that can't be reached
	// over loopback. They are ignored once a user other than guest exists. Default: none.
	AdminUser, AdminPassword string
	// EventExchange publishes this broker's events to the exchange amq.rabbitmq.event.
	EventExchange bool
	// EventVhost has that exchange. Default: Seed.Vhost, or "/".
	EventVhost string
	// EventProtocol is "amqp_0_9_1" for events with headers (the default), or "amqp_1_0" for message annotations.
	EventProtocol string
	// Seed changes the first user and vhost of a new cluster. Default: no change.
	Seed Seed
	// RemoteGuest lets the user guest log in from any address. Default: from loopback only.
	RemoteGuest bool
	// NearbyGuest lets guest log in from the private networks that this machine is attached to. It is meant for containers.
	NearbyGuest bool
	// LoadDefinitions is a definitions file in RabbitMQ's export format, or a directory of such files.
	// It is applied before clients are served, unless it has the same content as the last file that
	// the cluster applied. Default: none.
	LoadDefinitions string
	// Shovels maps the name of each static shovel to its keys, as a JSON object. A cluster runs each name once.
	// An invalid shovel does not prevent the start: it is logged, and listed as stopped.
	Shovels map[string]string
	// LinkTLS holds the default TLS options for the URIs of shovels and federation upstreams, as a URI's query.
	LinkTLS string
	// OnCutOff is called when Start has to wait for other brokers or an operator, which may take a long
	// time. After that call, the broker's methods Condition and CheckProgress may be used. Default: none.
	OnCutOff func(*Broker)
	// Clock is the wall clock. Together with the other brokers' clocks, it gives the date, and measures the time in which
	// no broker ran. A running broker measures elapsed time, so a step of this clock ends nothing. Default: time.Now.
	Clock func() time.Time
	// Logger receives the broker's log records. Default: none.
	Logger *slog.Logger
	// OTLPEndpoint is the URL of an OpenTelemetry collector, to which traces may send spans over HTTP. Default: what
	// the variables OTEL_EXPORTER_OTLP_…ENDPOINT name, or none.
	OTLPEndpoint string
	// SetLogLevel changes the level of Logger, for rabbitmqctl set_log_level. Default: such requests
	// are refused.
	SetLogLevel func(slog.Level)
	// OnStopRequest is called when an administrator asks the broker to stop, as rabbitmqctl stop does.
	// It must not block, and should lead to a call of Stop. Default: such requests are refused.
	OnStopRequest func()
	// ReadPlugins returns this configuration as RabbitMQ's enabled plugins now change it, with warnings for the operator.
	// The broker calls it for rabbitmq-plugins, and applies EventExchange and all listeners but AMQP and AMQPS. Only new
	// listeners get the returned TLS settings. Default: such requests change nothing.
	ReadPlugins func() (c Config, warnings []string, err error)
	// OnFreed gets an estimate of the memory that a group has just stopped using, in bytes. Go would notice that only at
	// its next collection, which takes minutes in an idle program. It must not block, and may be nil.
	OnFreed func(bytes uint64)
	// Machine exists for this module's simulation. Default: the real machine.
	Machine Machine
}

// NoHeartbeat is the Config.Heartbeat that proposes none. Clients may still ask for heartbeats.
const NoHeartbeat time.Duration = math.MinInt64

// withDefaults returns c with its zero fields filled in.
func (c Config) withDefaults() Config {
	if c.Name == "" {
		c.Name, _ = os.Hostname()
	}
	setDefault(&c.AMQP, "127.0.0.1:5672")
	setDefault(&c.HTTP, "127.0.0.1:15672")
	setDefault(&c.Fsync, "always")
	setDefault(&c.FsyncInterval, 100*time.Millisecond)
	setDefault(&c.AckQuorum, "majority")
	setDefault(&c.MaxMessageSize, 16<<20)
	if c.MemoryLimit == 0 {
		setDefault(&c.MemoryShare, 0.4)
		c.MemoryLimit = int64(c.MemoryShare * float64(machineMemory()))
	}
	setDefault(&c.DiskFreeLimit, 512<<20)
	setDefault(&c.ReplayRate, 32<<20)
	setDefault(&c.Heartbeat, time.Minute)
	setDefault(&c.PublishTimeout, 30*time.Second)
	setDefault(&c.FrameMax, 131072)
	setDefault(&c.ChannelMax, 2047)
	if len(c.Join) > 0 {
		setDefault(&c.Backbone, ":6222")
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// layout returns the part of c that describes the cluster and this broker's place in it.
func (c Config) layout() placement.LayoutConfig {
	if c.beginsAlone() {
		return placement.LayoutConfig{Self: c.Name}
	}
	return placement.LayoutConfig{Self: c.Name, Cluster: slices.Sorted(maps.Keys(c.Cluster)), Replicas: c.Copies, Groups: c.Groups}
}

// clustered reports whether the broker is configured as part of a cluster.
func (c Config) clustered() bool { return len(c.Cluster)+len(c.Join) > 0 }

// clusterTLS reports whether any certificate file for TLS between brokers is set.
func (c Config) clusterTLS() bool {
	return c.ClusterTLSCert != "" || c.ClusterTLSKey != "" || c.ClusterTLSCA != ""
}

// machineMemory returns the bytes of memory available to the broker. If that is unknown, it returns
// eight times the memory that the runtime has obtained from the operating system.
func machineMemory() int64 {
	if n := machine.Memory(); n > 0 {
		return n
	}
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.Sys) * 8
}

// withOpened adjusts the configuration of a broker that started standalone and was later opened to
// other brokers with the command `cluster open`. Such a broker restarts as if it had joined its own
// cluster.
func (c Config) withOpened() (Config, error) {
	if c.clustered() || c.Data == "" || c.NATS != "" {
		return c, nil
	}
	at, secret, err := datadir.ReadOpened(c.dataDirectory())
	if err != nil {
		return c, setting.Errorf("data", "data directory: %w", err)
	}
	if at != "" {
		c.Join = []string{at}
		setDefault(&c.Backbone, at)
		setDefault(&c.ClusterSecret, secret)
	}
	return c, nil
}

// peers returns the backbone addresses of all brokers by name, including this broker's current
// address. It returns none if the broker is alone or has not joined yet.
func (c Config) peers(logger *slog.Logger) (map[string]string, error) {
	peers, err := datadir.Peers(c.dataDirectory(), c.Name, c.Cluster, len(c.Join) > 0 || c.Discover != "", logger)
	if err != nil || len(c.Join) == 0 || c.NATS != "" || c.Discover != "" {
		return peers, setting.AboutFlag("data", err)
	}
	if len(peers) == 0 {
		return nil, setting.AboutFlag("backbone", address.CheckJoin(c.Backbone, c.Join))
	}
	if datadir.IsFounder(c.dataDirectory(), c.Name) && address.MayLeadTo(peers[c.Name], c.Backbone) {
		return peers, nil
	}
	peers[c.Name] = address.Current(c.Backbone, peers[c.Name], slices.Concat(c.Join, slices.Sorted(maps.Values(peers))))
	return peers, nil
}

// mustJoin reports whether the broker still needs to join its cluster. REQUIRES: c.Cluster holds the
// result of c.peers.
func (c Config) mustJoin() bool { return len(c.Join) > 0 && len(c.Cluster) == 0 }

// backboneConfig returns the part of c that says how to reach the other brokers.
func (c Config) backboneConfig(source *certificates.Source) backbone.Config {
	return backbone.Config{
		Name: c.Name, Peers: c.Cluster, Listen: c.Backbone, Secret: c.ClusterSecret, TLS: source, NATS: c.NATS, Bus: c.Machine.Bus,
		NATSCredentials: c.NATSCreds, NATSNKey: c.NATSNKey, MaxMessage: int(c.MaxMessageSize) + 64<<20, Logger: c.Logger,
	}
}

// listeners returns the part of c that says where clients connect.
func (c Config) listeners() listeners.Config {
	all := map[listeners.Kind]string{}
	for _, l := range protocolconf.Listeners {
		if at := *l.AddressIn(&c); at != "" && at != "-" {
			all[listeners.Kind(l.Flag)] = at
		}
	}
	protocols, _ := protocolconf.Parse(c.Protocols) // Config.validate reports the error.
	return listeners.Config{
		Addresses: all, AdvertiseAMQP: c.AdvertiseAMQP, AdvertiseAMQPS: c.AdvertiseAMQPS, Protocols: protocols,
		ProxyFrom: c.ProxyFrom, Network: c.network(), Logger: c.Logger,
		TLS: tlsconf.Config{Values: c.TLSOptions, Cert: c.TLSCert, Key: c.TLSKey, ClientCA: c.TLSClientCA, ClientOptional: c.TLSClientOptional},
	}
}

func (c Config) socketLimits() (sockets.Shares, error) {
	shares, err := sockets.ShareFiles(max(len(c.Cluster)-1, 0), c.MemoryLimit, c.MaxConnections)
	return shares, setting.AboutFlag("max-connections", err)
}

func (c Config) logDirectory() string { return filepath.Join(c.Data, "log") }

var fsyncPolicies = map[string]log.Policy{"always": log.Always, "interval": log.Interval, "never": log.Never}
