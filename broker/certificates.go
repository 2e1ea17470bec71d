package broker

import (
	"errors"
	"net"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/certificates"
)

// openCertificates reads the certificate files for the listeners and for the links to other
// brokers, and watches them for changes until the broker stops.
func (b *Broker) openCertificates() (err error) {
	c := b.config
	if c.TLSCert != "" {
		if b.certificates, err = certificates.Open(c.listenerCertificates()); err != nil {
			return err
		}
		b.background.Go(func() { b.certificates.Follow(b.context) })
	}
	if !c.clusterTLS() {
		return nil
	}
	links := c.clusterCertificates()
	links.Joined = b.joinedHosts
	if b.clusterCertificates, err = certificates.Open(links); err != nil {
		return err
	}
	b.background.Go(func() { b.clusterCertificates.Follow(b.context) })
	return nil
}

// certificateEnds returns the earliest expiry of the listeners' certificates, or zero without TLS.
func (b *Broker) certificateEnds() (first time.Time) {
	if b.certificates == nil {
		return first
	}
	for _, life := range b.certificates.Lives() {
		if first.IsZero() || life.End.Before(first) {
			first = life.End
		}
	}
	return first
}

func (c Config) listenerCertificates() certificates.Config {
	return certificates.Config{
		Use: "clients", Files: certificates.Files{Cert: c.TLSCert, Key: c.TLSKey, CA: c.TLSClientCA}, Logger: c.Logger,
	}
}

func (c Config) clusterCertificates() certificates.Config {
	config := certificates.Config{
		Use: "the cluster", Files: certificates.Files{Cert: c.ClusterTLSCert, Key: c.ClusterTLSKey, CA: c.ClusterTLSCA}, Logger: c.Logger,
	}
	if c.NATS == "" {
		config.Self, config.Peers = hosts(c)
		config.Guests = c.ClusterSecret != ""
	}
	return config
}

// joinedHosts returns the backbone hosts of the cluster's current members.
func (b *Broker) joinedHosts() (hosts []string) {
	if c := b.joined.Load(); c != nil {
		for _, name := range c.Layout.Names() {
			if host, _, err := net.SplitHostPort(c.Address(name)); err == nil {
				hosts = append(hosts, host)
			}
		}
	}
	return hosts
}

// hosts returns this broker's backbone host and the hosts of all configured brokers.
func hosts(c Config) (own string, all []string) {
	for name, address := range c.Cluster {
		host, _, err := net.SplitHostPort(address)
		if err != nil {
			continue // The backbone refuses it.
		}
		if name == c.Name {
			own = host
		}
		all = append(all, host)
	}
	for _, address := range c.Join {
		if host, _, err := net.SplitHostPort(address); err == nil {
			all = append(all, host)
		}
	}
	if host, _, err := net.SplitHostPort(c.Backbone); own == "" && err == nil && !everywhere(host) {
		own = host
	}
	slices.Sort(all)
	return own, slices.Compact(all)
}

// ReloadCertificates reloads the certificates if their files have changed. On error the previous
// certificates stay in use.
func (b *Broker) ReloadCertificates() error {
	var errs []error
	for _, source := range []*certificates.Source{b.certificates, b.clusterCertificates} {
		if source != nil {
			errs = append(errs, source.Reload())
		}
	}
	return errors.Join(errs...)
}

// Reload applies the settings that can change at run time: changed certificate files and
// c.ClusterSecret. It ignores the rest of c. The broker then accepts both the old and the new
// secret, and logs in with the old one until it restarts. On error the previous certificates stay
// in use.
func (b *Broker) Reload(c Config) error {
	err := b.ReloadCertificates()
	if b.cluster.Alone() {
		return err
	}
	next := c.ClusterSecret
	if next == b.linkConfig().Secret {
		next = ""
	}
	if before := b.nextSecret.Swap(&next); next != "" && (before == nil || *before != next) {
		b.logger.Info("brokers with the new cluster secret are now accepted; restart this broker so that it uses the new secret too")
	}
	return err
}

// loadNextSecret returns the new cluster secret from the last Reload, or "" if it is unchanged.
func (b *Broker) loadNextSecret() string {
	if next := b.nextSecret.Load(); next != nil {
		return *next
	}
	return ""
}
