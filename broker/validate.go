package broker

import (
	"errors"
	"net"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/node/membership"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/amqp091server"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

// Validate returns all problems in c, joined into one error. Start runs the same checks. Call
// Validate first to distinguish an invalid configuration from a failure to start.
func (c Config) Validate() error {
	_, err := c.complete()
	return err
}

// complete fills in the defaults and the settings stored in the data directory, and validates the
// result.
func (c Config) complete() (Config, error) {
	c, err := c.withDefaults().withDiscovered()
	if err == nil {
		c, err = c.withOpened()
	}
	if err != nil {
		return c, err
	}
	return c, c.validate()
}

// validate is Validate for a configuration with its defaults filled in.
func (c Config) validate() error {
	var errs []error
	refuse := func(flag, format string, args ...any) { errs = append(errs, setting.Errorf(flag, format, args...)) }
	if !membership.ValidName(c.Name) {
		refuse("name", "name %q: use letters, digits, '-', '_', '.' and '@', at most 255 characters", c.Name)
	}
	if c.Data == "" {
		refuse("data", "data directory: none given")
	}
	if !membership.ValidZone(c.Zone) {
		refuse("zone", "zone %q: use letters, digits, '-', '_', '.' and '@', at most %d characters", c.Zone, membership.MaxZone)
	}
	errs = append(errs, c.listeners().Check())
	c.validateClusterTLS(refuse)
	if _, known := fsyncPolicies[c.Fsync]; !known {
		refuse("fsync", "fsync %q: want always, interval or never", c.Fsync)
	}
	errs = append(errs, c.validateContents())
	if c.FsyncInterval < time.Millisecond || c.FsyncInterval > time.Minute {
		refuse("fsync-interval", "fsync interval %v: must be from 1ms to 1m", c.FsyncInterval)
	}
	if c.CommitDelay < 0 || c.CommitDelay > time.Second {
		refuse("commit-delay", "commit delay %v: must be from 0 to 1s", c.CommitDelay)
	}
	if err := validAckQuorum(c.AckQuorum); err != nil {
		errs = append(errs, err)
	} else if n, _ := strconv.Atoi(c.AckQuorum); n > max(len(c.Cluster), 1) && len(c.Join) == 0 {
		refuse("ack-quorum", "ack quorum %d: must not exceed the number of brokers in the cluster, which is %d", n, max(len(c.Cluster), 1))
	}
	if _, in := c.Cluster[c.Name]; len(c.Cluster) > 0 && !in {
		refuse("cluster", "cluster: the list of brokers does not include this broker, %q", c.Name)
	}
	if !c.clustered() && (c.Backbone != "" || c.NATS != "") {
		refuse("backbone", "a backbone address or NATS URL is given, but no cluster")
	}
	c.validateNATSLogin(refuse)
	c.validateJoin(refuse)
	c.validateStandby(refuse)
	if c.Founders != "" && c.Founders != foundersAll && c.Founders != foundersMajority {
		refuse("founders", "founders %q: want all or majority", c.Founders)
	}
	if c.Groups < 0 || c.Groups > placement.MaxGroups {
		refuse("groups", "groups %d: must be from 1 to %d", c.Groups, placement.MaxGroups)
	}
	switch brokers := len(c.Cluster); {
	case len(c.Join) > 0: // The cluster determines the number of replicas.
	case brokers == 0 && c.Copies > 1:
		refuse("copies", "copies %d: a standalone broker has only one replica", c.Copies)
	case c.Copies < 0 || c.Copies > max(brokers, 1):
		refuse("copies", "copies %d: must be from 1 to the number of brokers in the cluster, which is %d", c.Copies, brokers)
	}
	if c.DefaultDeliveryLimit < 0 || c.DefaultDeliveryLimit > queueargs.MaxDefaultDeliveryLimit {
		refuse("default-delivery-limit", "default delivery limit %d: must be from 1 to %d, or 0 for none",
			c.DefaultDeliveryLimit, queueargs.MaxDefaultDeliveryLimit)
	}
	if c.MaxMessageSize < 1 || c.MaxMessageSize > MaxMessageSizeLimit {
		refuse("max-message-size", "max message size %d: must be from 1 to %d", c.MaxMessageSize, MaxMessageSizeLimit)
	}
	if c.MemoryLimit < 0 || c.MemoryShare < 0 || c.DiskFreeLimit < 0 {
		refuse("memory-high-watermark", "memory and disk limits: must not be negative")
	}
	c.validateGraces(refuse)
	c.validateClients(refuse)
	c.validateEvents(refuse)
	c.validateStamps(refuse)
	return errors.Join(errs...)
}

// validateGraces checks the times for which the cluster waits for an unreachable broker.
func (c Config) validateGraces(refuse func(flag, format string, args ...any)) {
	isValid := func(grace time.Duration) bool { return grace >= time.Second && grace <= 10*time.Minute }
	if c.MemoryQueueGrace != 0 && !isValid(c.MemoryQueueGrace) {
		refuse("memory-queue-grace", "memory queue grace %v: must be from 1s to 10m", c.MemoryQueueGrace)
	}
	if c.UnackedGrace != 0 && !isValid(c.UnackedGrace) {
		refuse("unacked-grace", "unacked grace %v: must be from 1s to 10m", c.UnackedGrace)
	}
}

// validateContents checks the users, the defaults, the settings of the protocols and the logins, and the definitions.
func (c Config) validateContents() error {
	_, protocolsError := protocolconf.Parse(c.Protocols)
	_, prefixError := protocolconf.ParsePathPrefix(c.HTTPPathPrefix)
	var definitionsError error
	if c.LoadDefinitions != "" {
		_, definitionsError = c.readDefinitions()
	}
	return errors.Join(
		setting.AboutFlag("admin-user", login.CheckFirstUser(c.AdminUser, c.AdminPassword)),
		c.validateSeed(),
		c.validateDefaults(),
		setting.AboutFlag("http-path-prefix", prefixError),
		setting.AboutFlag("link-tls", pumps.CheckTLSDefaults(c.LinkTLS)),
		setting.AboutFlag("protocols", protocolsError),
		setting.AboutFlag("logins", login.Check(c.Logins, c.listeners().AsksForCertificates())),
		setting.AboutFlag("load-definitions", definitionsError),
	)
}

// validateClients checks the settings of clients' connections.
func (c Config) validateClients(refuse func(flag, format string, args ...any)) {
	if c.HTTPSessionTime < 0 {
		refuse("http-session-time", "session time %v: must not be negative", c.HTTPSessionTime)
	}
	for _, origin := range c.CORSOrigins {
		if err := protocolconf.CheckOrigin(origin); err != nil {
			refuse("cors-origins", "cors origin %q: %v", origin, err)
		}
	}
	if c.CORSMaxAge < 0 {
		refuse("cors-max-age", "cors max age %v: must not be negative", c.CORSMaxAge)
	}
	if c.ConsumerTimeout < 0 {
		refuse("consumer-timeout", "consumer timeout %v: must not be negative", c.ConsumerTimeout)
	}
	if (c.Heartbeat < 0 && c.Heartbeat != NoHeartbeat) || c.Heartbeat > 65535*time.Second {
		refuse("heartbeat", "heartbeat %v: must be from 0 to 65535s", c.Heartbeat)
	}
	if c.FrameMax < amqp091server.MinFrameMax || c.FrameMax > 1<<30 {
		refuse("frame-max", "frame max %d: must be from %d to %d", c.FrameMax, amqp091server.MinFrameMax, 1<<30)
	}
	if c.MaxConnections < 0 {
		refuse("max-connections", "max connections %d: must be at least 1", c.MaxConnections)
	}
	if c.ChannelMax < 1 || c.ChannelMax > 65535 {
		refuse("channel-max", "channel max %d: must be from 1 to 65535", c.ChannelMax)
	}
}

func (c Config) validateJoin(refuse func(flag, format string, args ...any)) {
	if len(c.Join) == 0 {
		return
	}
	if len(c.Cluster) > 0 && c.Discover == "" {
		refuse("cluster", "cluster and join: give only one of them; "+
			"use cluster to create a new cluster, or join to enter a running one")
	}
	for _, at := range append([]string{c.Backbone}, c.Join...) {
		if _, _, err := net.SplitHostPort(at); err != nil {
			refuse("join", "join: address %q: write HOST:PORT, the backbone address of a broker in the cluster", at)
		}
	}
}

func (c Config) validateNATSLogin(refuse func(flag, format string, args ...any)) {
	if c.NATS == "" && c.NATSCreds != "" {
		refuse("nats-creds", "a credentials file for NATS is given, but no NATS URL")
	}
	if c.NATS == "" && c.NATSNKey != "" {
		refuse("nats-nkey", "an NKey file for NATS is given, but no NATS URL")
	}
}

func (c Config) validateClusterTLS(refuse func(flag, format string, args ...any)) {
	switch {
	case !c.clusterTLS():
	case !c.clustered():
		refuse("cluster", "cluster tls: certificate files are given, but no cluster")
	case c.NATS == "" && (c.ClusterTLSCert == "" || c.ClusterTLSKey == "" || c.ClusterTLSCA == ""):
		refuse("cluster", "cluster tls: needs a certificate, its key and the CA that signs all brokers' certificates")
	case (c.ClusterTLSCert == "") != (c.ClusterTLSKey == ""):
		refuse("cluster", "cluster tls: give both a certificate and its key, or neither")
	}
}

// validAckQuorum checks an ack quorum's syntax. It does not check whether a group is large enough
// for the quorum.
func validAckQuorum(quorum string) error {
	switch quorum {
	case "leader", "majority", "all":
		return nil
	}
	if n, err := strconv.Atoi(quorum); err != nil || n < 1 {
		return setting.Errorf("ack-quorum", "ack quorum %q: want leader, majority, all, or a positive number", quorum)
	}
	return nil
}

// validateReplicas checks that the cluster has enough replicas for the ack quorum.
func (c Config) validateReplicas(replicas int) error {
	if n, _ := strconv.Atoi(c.AckQuorum); n > replicas {
		return setting.Errorf("ack-quorum", "ack quorum %d: must not exceed the number of replicas of each queue, which is %d", n, replicas)
	}
	return nil
}
