package membership

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// MaxZone is the maximum length of a zone's name. Kubernetes has the same limit for a label's value.
const MaxZone = 63

// ValidZone reports whether a broker may have the given zone. The empty string means no zone.
func ValidZone(zone string) bool { return zone == "" || (len(zone) <= MaxZone && ValidName(zone)) }

// AnnounceZone writes this broker's zone into the topology. The empty string deletes a stored zone. If
// the write fails, or the format level is too low, AnnounceZone retries in the background.
//
// REQUIRES: the topology has caught up.
func (m *Member) AnnounceZone(ctx context.Context, zone string) {
	stored := m.Metadata.Members().ZoneOf(m.name)
	if zone == stored {
		return
	}
	if stored != "" {
		m.Logger.Warn("this broker's zone has changed, so copies may move: check --zone", "before", stored, "now", zone)
	}
	if m.Metadata.FormatLevel() < topology.ZoneLevel {
		m.Logger.Info("the zone takes effect once all brokers have started with release 0.5.0 or later", "zone", zone)
	}
	m.announce(ctx, topology.ZoneLevel, func(members *topology.Members) (*topology.Members, error) {
		return cluster.WithZone(members, m.Layout.ID(), zone)
	})
}
