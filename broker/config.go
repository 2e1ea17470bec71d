package broker

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/amqpserver"
	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/internal/machine"
	"github.com/mirrormq/mirrormq/internal/topology"
	"github.com/mirrormq/mirrormq/log"
)

// Configuration limits.
const (
	// MaxMessageSizeLimit is the largest value of Config.MaxMessageSize.
	MaxMessageSizeLimit = 512 << 20
	maxGroups           = cluster.MaxGroups
	// MinClusterSecret is how long a new cluster's secret should be, in bytes. A shorter
	// one works, with a warning.
	MinClusterSecret = 16
)

// Config configures a broker. The zero value of a field means its default. Start validates all
// fields before it changes anything.
type Config struct {
	// Name is the broker's name in its cluster: letters, digits, '-', '_', '.'
	// and '@'. Default: the host's name.
	Name string
	// Data is the directory for the write-ahead log and the broker's other files. It is created if
	// absent. Required.
	Data string
	// AMQP is the address of the AMQP listener. Default 127.0.0.1:5672; "-" for none.
	AMQP string
	// AMQPS is the address of the AMQP listener with TLS. Default none.
	AMQPS string
	// AdvertiseAMQP and AdvertiseAMQPS are the addresses (HOST or HOST:PORT) at which clients reach
	// the two listeners. A cluster sends them to clients, so that a client can fail over to another
	// broker. Default: AMQP and AMQPS, with a wildcard host replaced by the backbone's host. If only
	// AdvertiseAMQP is set, its host is used for AMQPS too. "-" advertises nothing.
	AdvertiseAMQP, AdvertiseAMQPS string
	// TLSCert and TLSKey are PEM files, required with AMQPS and HTTPS. A running broker reloads these
	// and all other certificate files when they change.
	TLSCert, TLSKey string
	// TLSClientCA is a PEM file: when set, clients of AMQPS must show a certificate
	// that it signed.
	TLSClientCA string
	// HTTP is the address of metrics, health and the management API. Default
	// 127.0.0.1:15672; "-" for none.
	HTTP string
	// HTTPS is like HTTP, but with TLS. Default none.
	HTTPS string
	// Prometheus is the address that serves metrics under RabbitMQ's names, without a login. If it is
	// in use, the broker logs a warning and runs without it. Default none.
	Prometheus string
	// Fsync sets when a write counts as durable: "always" (default), "interval" or "never". On power
	// loss, "interval" loses up to FsyncInterval of writes, and "never" loses all that the operating
	// system had not flushed.
	Fsync         string
	FsyncInterval time.Duration
	// AckQuorum is the default ack quorum of queues: leader, majority, all, or a number up to Copies.
	// It must be the same on all brokers.
	AckQuorum string
	// Groups is the number of queue groups. Default: 3 in a cluster, 1 for a broker alone. An
	// existing data directory keeps its number.
	Groups int
	// Copies is how many brokers have a copy of each queue. Default: 3, or all brokers if there are
	// fewer. An existing data directory keeps its number.
	Copies int
	// MaxMessageSize is the largest body that a publisher may send, in bytes.
	// Default 16 MiB, at most 512 MiB. A broker refuses bodies above a sixteenth of its
	// machine's memory in any case.
	MaxMessageSize int64
	// MemoryLimit is the memory use in bytes above which publishers are blocked. Default: 40 % of the
	// machine's memory.
	MemoryLimit int64
	// DiskFreeLimit is the free space in bytes below which publishers are
	// blocked. Default 512 MiB.
	DiskFreeLimit int64
	// Heartbeat is the interval that the broker proposes in connection.tune. Default 60 s.
	Heartbeat time.Duration
	// FrameMax is the largest frame in bytes that is proposed at tune. Default
	// 131072, at least 4096.
	FrameMax int
	// ChannelMax is the largest number of channels of a connection. Default 2047.
	ChannelMax int
	// MaxConnections is how many AMQP connections can be open. Default: as many as the
	// process's open files and MemoryLimit have room for.
	MaxConnections int
	// PublishTimeout is how long a publish waits for a leader or for its ack quorum before it is
	// nacked. The wait for a leader counts only while no earlier publish completes. Default 30 s.
	PublishTimeout time.Duration
	// CommitDelay is how long after the previous batch a publish may wait, so that more publishes
	// share its write and fsync. Default 0: no delay.
	CommitDelay time.Duration
	// Cluster maps the name of every broker, including this one, to its backbone address. Empty for a
	// broker alone.
	Cluster map[string]string
	// Join lists backbone addresses of a running cluster. A broker with an empty data directory joins
	// that cluster, and reconnects to it on later starts. Cluster must be empty if Join is set.
	Join []string
	// Backbone is the address to listen on for the other brokers. Default: this broker's address in
	// Cluster, or 0.0.0.0:6222 with Join.
	Backbone string
	// ClusterSecret is shared by the brokers. A broker without it can't connect.
	ClusterSecret string
	// ClusterTLSCert, ClusterTLSKey and ClusterTLSCA are PEM files for TLS between brokers. Each
	// broker presents a certificate for its host in Cluster, signed by the CA. With NATS they secure
	// the connection to the NATS servers: set the CA, the certificate and key, or all three.
	ClusterTLSCert, ClusterTLSKey, ClusterTLSCA string
	// NATS is the URL of an external NATS cluster to be used as the backbone.
	NATS string
	// AdminUser and AdminPassword create a first administrator, for brokers that can't be reached
	// over loopback. They are ignored once a user other than guest exists. Default: none.
	AdminUser, AdminPassword string
	// LoadDefinitions is a definitions file in RabbitMQ's export format. It is applied before clients
	// are served, unless it is the file that the cluster applied last. Default: none.
	LoadDefinitions string
	// OnCutOff is called when Start has to wait for a majority of the cluster, which may take long.
	// From then on the broker's Condition and CheckProgress may be called. Default: none.
	OnCutOff func(*Broker)
	// Clock is the wall clock. It measures the time during which no broker ran, for the expiry of
	// messages and producers. A running broker uses elapsed time instead. Default: time.Now.
	Clock func() time.Time
	// Logger takes the broker's events. Default: none.
	Logger *slog.Logger
}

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
	setDefault(&c.MemoryLimit, machineMemory()*2/5)
	setDefault(&c.DiskFreeLimit, 512<<20)
	setDefault(&c.Heartbeat, time.Minute)
	setDefault(&c.PublishTimeout, 30*time.Second)
	setDefault(&c.FrameMax, 131072)
	setDefault(&c.ChannelMax, 2047)
	if len(c.Join) > 0 {
		setDefault(&c.Backbone, defaultBackbone)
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
func (c Config) layout() cluster.LayoutConfig {
	return cluster.LayoutConfig{Self: c.Name, Cluster: slices.Sorted(maps.Keys(c.Cluster)), Copies: c.Copies, Groups: c.Groups}
}

// Validate returns all problems in c, joined into one error. Start validates too; call Validate
// first to distinguish an invalid configuration from a failure to start.
func (c Config) Validate() error {
	c, err := c.withDefaults().withOpened()
	if err != nil {
		return err
	}
	return c.validate()
}

// validate is Validate for a configuration with its defaults filled in.
func (c Config) validate() error {
	var errs []error
	refuse := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if !validName(c.Name) {
		refuse("name %q: use letters, digits, '-', '_', '.' and '@', at most 64", c.Name)
	}
	if c.Data == "" {
		refuse("data directory: none given")
	}
	c.validateAddresses(refuse)
	c.validateTLS(refuse)
	if _, err := fsyncPolicy(c.Fsync); err != nil {
		errs = append(errs, err)
	}
	if err := validFirstUser(c.AdminUser, c.AdminPassword); err != nil {
		errs = append(errs, err)
	}
	if c.LoadDefinitions != "" {
		if _, _, err := readDefinitions(c.LoadDefinitions); err != nil {
			errs = append(errs, err)
		}
	}
	if c.FsyncInterval < time.Millisecond || c.FsyncInterval > time.Minute {
		refuse("fsync interval %v: from 1ms to 1m", c.FsyncInterval)
	}
	if c.CommitDelay < 0 || c.CommitDelay > time.Second {
		refuse("commit delay %v: from 0 to 1s", c.CommitDelay)
	}
	if err := validAckQuorum(c.AckQuorum); err != nil {
		errs = append(errs, err)
	} else if n, _ := strconv.Atoi(c.AckQuorum); n > max(len(c.Cluster), 1) && len(c.Join) == 0 {
		refuse("ack quorum %d: above the %d brokers of the cluster", n, max(len(c.Cluster), 1))
	}
	if _, in := c.Cluster[c.Name]; len(c.Cluster) > 0 && !in {
		refuse("cluster: this broker, %q, is not in it", c.Name)
	}
	if !c.clustered() && (c.Backbone != "" || c.NATS != "") {
		refuse("a backbone address or NATS URL is given, but no cluster")
	}
	c.validateJoin(refuse)
	if c.Groups < 0 || c.Groups > maxGroups {
		refuse("groups %d: from 1 to %d", c.Groups, maxGroups)
	}
	switch brokers := len(c.Cluster); {
	case len(c.Join) > 0: // The cluster determines the number of copies.
	case brokers == 0 && c.Copies > 1:
		refuse("copies %d: a broker alone has one", c.Copies)
	case c.Copies < 0 || c.Copies > max(brokers, 1):
		refuse("copies %d: from 1 to the %d brokers of the cluster", c.Copies, brokers)
	}
	if c.MaxMessageSize < 1 || c.MaxMessageSize > MaxMessageSizeLimit {
		refuse("max message size %d: from 1 to %d", c.MaxMessageSize, MaxMessageSizeLimit)
	}
	if c.MemoryLimit < 0 || c.DiskFreeLimit < 0 {
		refuse("memory and disk limits: not below 0")
	}
	if c.Heartbeat < 0 || c.Heartbeat > 65535*time.Second {
		refuse("heartbeat %v: from 0 to 65535s", c.Heartbeat)
	}
	if c.FrameMax < amqpserver.MinFrameMax || c.FrameMax > 1<<30 {
		refuse("frame max %d: from %d to %d", c.FrameMax, amqpserver.MinFrameMax, 1<<30)
	}
	if c.MaxConnections < 0 {
		refuse("max connections %d: at least 1", c.MaxConnections)
	}
	if c.ChannelMax < 1 || c.ChannelMax > 65535 {
		refuse("channel max %d: from 1 to 65535", c.ChannelMax)
	}
	return errors.Join(errs...)
}

// clustered reports whether the broker is configured as part of a cluster.
func (c Config) clustered() bool { return len(c.Cluster)+len(c.Join) > 0 }

func (c Config) validateJoin(refuse func(format string, args ...any)) {
	if len(c.Join) == 0 {
		return
	}
	if len(c.Cluster) > 0 {
		refuse("cluster and join: give one, to make a cluster or to join one that runs")
	}
	for _, address := range append([]string{c.Backbone}, c.Join...) {
		if _, _, err := net.SplitHostPort(address); err != nil {
			refuse("join: address %q: write HOST:PORT, the backbone address of a broker in the cluster", address)
		}
	}
}

// clusterTLS says whether any certificate file for the other brokers is given.
func (c Config) clusterTLS() bool {
	return c.ClusterTLSCert != "" || c.ClusterTLSKey != "" || c.ClusterTLSCA != ""
}

func (c Config) validateTLS(refuse func(format string, args ...any)) {
	switch {
	case c.AMQPS != "" && (c.TLSCert == "" || c.TLSKey == ""):
		refuse("amqps needs a certificate and a key")
	case c.HTTPS != "" && (c.TLSCert == "" || c.TLSKey == ""):
		refuse("https needs a certificate and a key")
	case c.AMQPS == "" && c.TLSClientCA != "":
		refuse("a client CA is given, but no amqps address")
	case c.AMQPS == "" && c.HTTPS == "" && (c.TLSCert != "" || c.TLSKey != ""):
		refuse("a certificate or key is given, but no amqps or https address")
	}
	switch {
	case !c.clusterTLS():
	case !c.clustered():
		refuse("cluster tls: certificate files are given, but no cluster")
	case c.NATS == "" && (c.ClusterTLSCert == "" || c.ClusterTLSKey == "" || c.ClusterTLSCA == ""):
		refuse("cluster tls: needs a certificate, its key and the CA that signs all brokers' certificates")
	case (c.ClusterTLSCert == "") != (c.ClusterTLSKey == ""):
		refuse("cluster tls: a certificate needs its key, and a key its certificate")
	}
}

func (c Config) validateAddresses(refuse func(format string, args ...any)) {
	for _, address := range []struct{ flag, value string }{{"amqp", c.AMQP}, {"amqps", c.AMQPS}, {"http", c.HTTP}, {"https", c.HTTPS}, {"prometheus", c.Prometheus}} {
		if address.value == "" || address.value == "-" {
			continue
		}
		if err := checkListening(address.value); err != nil {
			refuse("%s address %q: %w", address.flag, address.value, err)
		}
	}
	for _, address := range []struct{ flag, value string }{{"advertise-amqp", c.AdvertiseAMQP}, {"advertise-amqps", c.AdvertiseAMQPS}} {
		if err := validAdvertised(address.value); err != nil {
			refuse("%s %q: %w", address.flag, address.value, err)
		}
	}
}

func checkListening(address string) error {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return errors.New("write HOST:PORT, as in 127.0.0.1:5672; an IPv6 host stands in [brackets]")
	}
	if _, err := net.LookupPort("tcp", port); err != nil {
		return fmt.Errorf("%q is no port: from 0, for a free one, to 65535", port)
	}
	return nil
}

func validName(name string) bool {
	if name == "" || len(name) > 64 {
		return false
	}
	for _, r := range name {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
		case r == '-', r == '_', r == '.', r == '@':
		default:
			return false
		}
	}
	return true
}

// validAckQuorum checks an ack quorum's spelling, not whether a group is large
// enough for it.
func validAckQuorum(quorum string) error {
	switch quorum {
	case "leader", "majority", "all":
		return nil
	}
	if n, err := strconv.Atoi(quorum); err != nil || n < 1 {
		return fmt.Errorf("ack quorum %q: leader, majority, all, or a number from 1", quorum)
	}
	return nil
}

func fsyncPolicy(name string) (log.Policy, error) {
	switch name {
	case "always":
		return log.Always, nil
	case "interval":
		return log.Interval, nil
	case "never":
		return log.Never, nil
	}
	return 0, fmt.Errorf("fsync %q: always, interval or never", name)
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

// validFirstUser checks the name and password of the first administrator.
func validFirstUser(name, password string) error {
	switch {
	case name == "" && password == "":
		return nil
	case name == "":
		return errors.New("admin user: a password is given, but no name")
	case password == "":
		return fmt.Errorf("admin user %q: no password", name)
	case name == topology.Guest:
		return errors.New("admin user guest: this user already exists and can log in only over loopback; choose another name")
	case len(name) > 255:
		return errors.New("admin user: a name of more than 255 bytes")
	}
	return nil
}
