package broker

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/model/objects"
)

// validateDefaults checks the default queue type, the placement of queues and the cluster's name.
func (c Config) validateDefaults() error {
	if !slices.Contains([]string{"", "classic", "quorum", "stream"}, c.DefaultQueueType) {
		return setting.Errorf("default-queue-type", "default queue type %q: want classic, quorum or stream", c.DefaultQueueType)
	}
	if !slices.Contains([]string{"", placeByLoad, placeEvenly}, c.QueuePlacement) {
		return setting.Errorf("queue-placement", "queue placement %q: want %s or %s", c.QueuePlacement, placeByLoad, placeEvenly)
	}
	if problem := objects.CheckName(c.ClusterName); c.ClusterName != "" && problem != "" {
		return setting.Errorf("cluster-name", "cluster name: %s", problem)
	}
	return nil
}
