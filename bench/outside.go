package bench

import (
	"context"

	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/internal/host/launch"
)

// outsideCounts come from the kernel, so they mean the same for every release. -1 means unknown.
type outsideCounts struct {
	// flushes counts the flushes of the brokers' disk, and packets counts the packets between the brokers.
	flushes, packets int64
}

// countOutside leaves a count unknown if this machine can't tell it. The verdict then says so.
func countOutside(ctx context.Context, c *launch.Cluster) outsideCounts {
	counts := outsideCounts{packets: -1}
	if len(c.Brokers) > 1 {
		if traffic, err := procstat.Between(ctx, c.PIDs()); err == nil {
			var bothEnds int64
			for _, t := range traffic {
				bothEnds += t.Packets
			}
			counts.packets = bothEnds / 2
		}
	}
	counts.flushes = procstat.Flushes(c.Brokers[0].Config.Dir)
	return counts
}
