package broker

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/model/objects"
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
