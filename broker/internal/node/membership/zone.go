package membership

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// A zone names a set of brokers that may fail together. The cluster spreads each group's replicas over the zones.

// MaxZone is the maximum length of a zone's name. Kubernetes has the same limit for a label's value.
const MaxZone = 63

// ValidZone reports whether a broker may have the given zone. The empty string means no zone.
func ValidZone(zone string) bool { return zone == "" || (len(zone) <= MaxZone && ValidName(zone)) }

// AnnounceZone writes this broker's zone into the topology. The empty string deletes a stored zone. If
// the write fails, AnnounceZone retries in the background.
//
// REQUIRES: the topology has caught up, unless this broker is a standby. Otherwise the comparison with the stored zone
// could use an outdated value, and skip the write.
func (m *Member) AnnounceZone(ctx context.Context, zone string) {
	stored := m.Layout.Members().ZoneOf(m.name)
	if zone == stored {
		return
	}
	if stored != "" {
		m.Logger.Warn("this broker's zone has changed, so replicas may move: check --zone", "before", stored, "now", zone)
	}
	m.announce(ctx, func(members *memberlist.Members) (*memberlist.Members, error) {
		return placement.WithZone(members, m.Layout.ID(), zone)
	})
}
