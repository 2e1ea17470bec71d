package broker

import (
	"errors"
	"maps"
	"net"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/address"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/listeners"
	"github.com/mirrormq/mirrormq/internal/host/certificates"
)

// certificateSources holds the certificates for clients and for other brokers.
type certificateSources struct {
	clients listeners.Certificates
	cluster *certificates.Source // nil without TLS
}

func (s certificateSources) all() []*certificates.Source {
	if s.cluster == nil {
		return s.clients.Sources
	}
	return append(slices.Clone(s.clients.Sources), s.cluster)
}

// openCertificates reads all certificate files. On an error, it still returns the sources that it
// could read. The given function returns the hosts of the cluster's current members, and is passed
// on as certificates.Config.Joined.
func (c Config) openCertificates(joined func() []string) (s certificateSources, _ error) {
	var clientsError, clusterError error
	s.clients, clientsError = c.listeners().OpenCertificates()
	if c.clusterTLS() {
		files := certificates.Files{Cert: c.ClusterTLSCert, Key: c.ClusterTLSKey, CA: c.ClusterTLSCA}
		config := certificates.Config{Use: "the cluster", Files: files, Joined: joined, Logger: c.Logger}
		if c.NATS == "" {
			config.Self, config.Peers = c.hosts()
			config.Guests = c.ClusterSecret != ""
		}
		s.cluster, clusterError = certificates.Open(config)
	}
	return s, errors.Join(clientsError, clusterError)
}

// hosts returns this broker's backbone host and the hosts of all configured brokers.
func (c Config) hosts() (own string, all []string) {
	for _, at := range slices.AppendSeq(slices.Clone(c.Join), maps.Values(c.Cluster)) {
		if host, _, err := net.SplitHostPort(at); err == nil { // The backbone refuses malformed addresses.
			all = append(all, host)
		}
	}
	if own = address.Host(c.Cluster[c.Name]); own == "" && !address.IsWildcard(c.Backbone) {
		own = address.Host(c.Backbone)
	}
	slices.Sort(all)
	return own, slices.Compact(all)
}

// joinedHosts returns the backbone hosts of the cluster's current members.
func (b *Broker) joinedHosts() (hosts []string) {
	if c := b.life.Cluster(); c != nil {
		for _, name := range c.Layout.BothSites() {
			if host, _, err := net.SplitHostPort(c.Roster.Address(name)); err == nil {
				hosts = append(hosts, host)
			}
		}
	}
	return hosts
}

// ReloadCertificates reloads the certificates if their files have changed. On error the previous
// certificates stay in use.
func (b *Broker) ReloadCertificates() error {
	var errs []error
	current := b.certificates
	current.clients.Sources = b.listeners.CertificateSources() // Plugins may have added some since the start.
	for _, source := range current.all() {
		errs = append(errs, source.Reload())
	}
	return errors.Join(errs...)
}

// Reload applies the settings that can change at run time: changed certificate files and
// c.ClusterSecret. It ignores the rest of c. After a change of the secret, the broker accepts both
// the old and the new secret, and logs in to other brokers with the old one until it restarts.
// On error the previous certificates stay in use.
func (b *Broker) Reload(c Config) error {
	err := b.ReloadCertificates()
	if !b.cluster.Alone() {
		b.endpoint.AcceptSecret(c.ClusterSecret)
	}
	return err
}
