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

// Limits of what can be configured.
const (
	// MaxMessageSizeLimit is the largest value of Config.MaxMessageSize.
	MaxMessageSizeLimit = 512 << 20
	maxGroups           = cluster.MaxGroups
	// MinClusterSecret is how long a new cluster's secret should be, in bytes. A shorter
	// one works, with a warning.
	MinClusterSecret = 16
)

// Config says how a broker is to run. The zero value of a field means its
// default; Start validates the whole before it touches anything.
type Config struct {
	// Name is the broker's name in its cluster: letters, digits, '-', '_', '.'
	// and '@'. Default: the host's name.
	Name string
	// Data is the directory of the write-ahead log and all else that the
	// broker keeps. Made when absent. Required.
	Data string
	// AMQP is the address of the AMQP listener. Default 127.0.0.1:5672; "-" for none.
	AMQP string
	// AMQPS is the address of the AMQP listener with TLS. Default none.
	AMQPS string
	// AdvertiseAMQP and AdvertiseAMQPS are where clients reach the two listeners,
	// HOST or HOST:PORT: what the brokers of a cluster tell them, so that they find
	// the others when theirs is lost. Default: AMQP and AMQPS; where those are all
	// of the machine's addresses, with the host of the backbone. AMQPS has
	// AdvertiseAMQP's host if only that is given. "-" tells none.
	AdvertiseAMQP, AdvertiseAMQPS string
	// TLSCert and TLSKey are PEM files, required with AMQPS and HTTPS. Changed files,
	// these and those below, are taken up while the broker runs.
	TLSCert, TLSKey string
	// TLSClientCA is a PEM file: when set, clients of AMQPS must show a certificate
	// that it signed.
	TLSClientCA string
	// HTTP is the address of metrics, health and the management API. Default
	// 127.0.0.1:15672; "-" for none.
	HTTP string
	// HTTPS is the address of the same with TLS. Default none.
	HTTPS string
	// Prometheus is the address of metrics under RabbitMQ's names, which anybody may read. Where it is taken the
	// broker does without, and says so. Default none.
	Prometheus string
	// Fsync is always (default), interval or never: when a write counts as
	// durable. Interval loses up to FsyncInterval, never loses what the
	// operating system had not written, when the machine loses power.
	Fsync         string
	FsyncInterval time.Duration
	// AckQuorum is the ack quorum of queues that have none: leader, majority, all
	// or a number, at most of Copies. The same on all brokers.
	AckQuorum string
	// Groups is the number of queue groups. Default: that of the data directory; a
	// new one's is 3 in a cluster, 1 for a broker alone.
	Groups int
	// Copies is how many brokers of the cluster have a copy of each queue. Default:
	// that of the data directory, a new one's is 3, or all if they are fewer.
	Copies int
	// MaxMessageSize is the largest body that a publisher may send, in bytes.
	// Default 16 MiB, at most 512 MiB. A broker refuses bodies above a sixteenth of its
	// machine's memory in any case.
	MaxMessageSize int64
	// MemoryLimit is the memory in bytes from which publishers are blocked.
	// Default: 40 % of the machine's.
	MemoryLimit int64
	// DiskFreeLimit is the free space in bytes below which publishers are
	// blocked. Default 512 MiB.
	DiskFreeLimit int64
	// Heartbeat is what the broker proposes at tune. Default 60 s.
	Heartbeat time.Duration
	// FrameMax is the largest frame in bytes that is proposed at tune. Default
	// 131072, at least 4096.
	FrameMax int
	// ChannelMax is the largest number of channels of a connection. Default 2047.
	ChannelMax int
	// MaxConnections is how many AMQP connections can be open. Default: as many as the
	// process's open files and MemoryLimit have room for.
	MaxConnections int
	// PublishTimeout is how long a publish waits for a leader, while none ends what
	// came before it, and for its ack quorum before it is nacked. Default 30 s.
	PublishTimeout time.Duration
	// CommitDelay is how long a publish may wait for others, after those before it, to
	// be written and synced with them. Default 0: not at all.
	CommitDelay time.Duration
	// Cluster has the names of all brokers of the cluster, this one's too, and
	// the addresses of their backbones. Empty for a broker alone.
	Cluster map[string]string
	// Join has backbone addresses of a running cluster's brokers: with an empty data directory this
	// broker joins it, and later it comes back to it. Cluster is empty then.
	Join []string
	// Backbone is the address to listen on for the other brokers. Default: the
	// own one in Cluster; with Join 0.0.0.0:6222.
	Backbone string
	// ClusterSecret is shared by the brokers: who does not know it is kept out.
	ClusterSecret string
	// ClusterTLSCert, ClusterTLSKey and ClusterTLSCA are PEM files, for TLS between
	// the brokers: all show a certificate that the CA has signed, each one for its host
	// in Cluster. With NATS they are for its servers: the CA alone, the others, or all.
	ClusterTLSCert, ClusterTLSKey, ClusterTLSCA string
	// NATS is the URL of an external NATS cluster to be used as the backbone.
	NATS string
	// AdminUser and AdminPassword are an administrator to be made while there are
	// no users but guest, for brokers that nobody can reach from loopback. They mean
	// nothing later. Default: none.
	AdminUser, AdminPassword string
	// LoadDefinitions is a file as RabbitMQ exports it. What it says is made before clients are
	// served, unless the cluster has applied that file last. Default: none.
	LoadDefinitions string
	// OnCutOff is told that Start has to wait until most brokers of the cluster can be reached,
	// which may take long. Of the broker it may use Condition and CheckProgress, from then on.
	// Default: nobody is told.
	OnCutOff func(*Broker)
	// Clock is the wall clock, by which messages expire and producers are forgotten that
	// waited while no broker ran. While one runs, the time that passes counts. Default: the
	// machine's.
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

// layout says which broker of which cluster c asks for.
func (c Config) layout() cluster.LayoutConfig {
	return cluster.LayoutConfig{Self: c.Name, Cluster: slices.Sorted(maps.Keys(c.Cluster)), Copies: c.Copies, Groups: c.Groups}
}

// Validate reports everything in c that makes no sense, joined into one error.
// Start does so too; it is for callers who want to tell a wrong configuration
// from one that does not work.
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
		refuse("ack quorum %d: above the %d brokers that there are", n, max(len(c.Cluster), 1))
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
	case len(c.Join) > 0: // The cluster has decided.
	case brokers == 0 && c.Copies > 1:
		refuse("copies %d: a broker alone has one", c.Copies)
	case c.Copies < 0 || c.Copies > max(brokers, 1):
		refuse("copies %d: from 1 to the %d brokers that there are", c.Copies, brokers)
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

// clustered says whether the broker is to be one of a cluster.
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
			refuse("join: address %q: write HOST:PORT, the backbone's of a broker of the cluster", address)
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
		refuse("cluster tls: needs a certificate, its key and the CA that signs those of all brokers")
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

// machineMemory is the memory in bytes that there is for the broker, or what the runtime has from
// the operating system times eight where the machine doesn't tell.
func machineMemory() int64 {
	if n := machine.Memory(); n > 0 {
		return n
	}
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.Sys) * 8
}

// validFirstUser checks what Config says of the first administrator.
func validFirstUser(name, password string) error {
	switch {
	case name == "" && password == "":
		return nil
	case name == "":
		return errors.New("admin user: a password is given, but no name")
	case password == "":
		return fmt.Errorf("admin user %q: no password", name)
	case name == topology.Guest:
		return errors.New("admin user guest: it is there already, and let in from loopback only; choose another name")
	case len(name) > 255:
		return errors.New("admin user: a name of more than 255 bytes")
	}
	return nil
}
