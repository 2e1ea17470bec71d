package broker

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// validateDefaults checks the default queue type and the cluster's name.
func (c Config) validateDefaults() error {
	if !slices.Contains([]string{"", "classic", "quorum", "stream"}, c.DefaultQueueType) {
		return setting.Errorf("default-queue-type", "default queue type %q: want classic, quorum or stream", c.DefaultQueueType)
	}
	if problem := objects.CheckName(c.ClusterName); c.ClusterName != "" && problem != "" {
		return setting.Errorf("cluster-name", "cluster name: %s", problem)
	}
	return nil
}

// nameCluster applies Config.ClusterName. It does not rename a cluster that federates: the queues at the
// upstreams are named after the cluster, and their messages would stay behind.
func (b *Broker) nameCluster(ctx context.Context) error {
	wanted := b.config.ClusterName
	if wanted == "" {
		return nil
	}
	var name string
	var federates bool
	b.metadata.View(func(t *topology.State) {
		name = t.ClusterName()
		federates = metadata.Federates(t)
	})
	if name == wanted {
		return nil
	}
	if federates {
		b.logger.Warn("the cluster keeps its name, because its queues at federation upstreams are named after it: "+
			"let them empty, then run mirrormq rabbitmqctl set_cluster_name", "name", name, "configured", wanted)
		return nil
	}
	_, err := b.metadata.Change(ctx, metadata.AppendClusterName(raftgroup.TakeOps(), wanted))
	return err
}
