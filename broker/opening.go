package broker

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// withOpened adjusts the configuration of a broker that started alone and was later opened to
// others. Such a broker restarts as if it had joined its cluster.
func (c Config) withOpened() (Config, error) {
	if c.clustered() || c.Data == "" || c.NATS != "" {
		return c, nil
	}
	address, secret, err := cluster.ReadOpened(c.Data)
	if err != nil {
		return c, fmt.Errorf("data directory: %w", err)
	}
	if address != "" {
		c.Join = []string{address}
		setDefault(&c.Backbone, address)
		setDefault(&c.ClusterSecret, secret)
	}
	return c, nil
}

// openBackbone lets other brokers join this single broker, and persists the settings for the next
// start. Clients notice nothing.
func (b *Broker) openBackbone(ctx context.Context, o httpapi.Opening) error {
	host, _, err := net.SplitHostPort(o.Backbone)
	switch {
	case err != nil:
		return fmt.Errorf("backbone %q: write HOST:PORT, as other brokers reach this one", o.Backbone)
	case everywhere(host):
		return fmt.Errorf("backbone %q: name the address at which other brokers reach this one", o.Backbone)
	case len(o.Secret) < MinClusterSecret:
		return fmt.Errorf("the cluster's secret has %d characters, and needs %d", len(o.Secret), MinClusterSecret)
	}
	known := b.metadata.Members()
	if known == nil {
		return errors.New("the broker has just begun to write newer formats: try again in a moment")
	}
	if _, err := cluster.WithBackbone(known, o.Backbone, o.Copies, o.Groups); err != nil {
		return err
	}
	before := b.opened.Swap(&o)
	reached := b.config // Listeners on a wildcard address advertise the backbone's host.
	reached.Cluster = map[string]string{reached.Name: o.Backbone}
	clients := advertised(reached, b.amqpListener, b.amqpsListener)
	err = b.cluster.Open(ctx, b.linkConfig(), clients, func() error {
		if err := cluster.KeepOpened(b.config.Data, o.Backbone, o.Secret); err != nil {
			return err
		}
		err := b.metadata.ChangeMembers(ctx, func(m *topology.Members) (*topology.Members, error) {
			return cluster.WithBackbone(m, o.Backbone, o.Copies, o.Groups)
		})
		if err == nil {
			err = b.copies.keepMembers(b.metadata.Members())
		}
		return err
	})
	if err != nil {
		b.opened.Store(before)
		return err
	}
	b.spawn(func() { b.watchRemoval(b.askWhetherRemoved) })
	b.logger.Info("other brokers can join this one", "at", o.Backbone)
	return nil
}
