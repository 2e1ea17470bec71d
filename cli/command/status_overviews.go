package command

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// addOthers completes the client counts of an overview. The queried broker omits the brokers that
// it can't reach, and release 0.1.0 omits all others. So addOthers asks each broker of the
// comma-separated list directly. It returns the running brokers whose counts are still missing.
func addOthers(ctx context.Context, list string, o *httpapi.Overview, cluster *httpapi.Cluster) (missing []string) {
	if cluster == nil || o.Node == "" { // A user without monitoring rights can't see other users' counts.
		return nil
	}
	for _, b := range cluster.Brokers {
		if b.Running && b.Name != o.Node && !slices.Contains(o.Brokers, b.Name) {
			missing = append(missing, b.Name)
		}
	}
	for _, other := range askAll[httpapi.Overview](ctx, list, "overview?own=true") {
		at := slices.Index(missing, other.Node)
		if at < 0 {
			continue
		}
		missing = slices.Delete(missing, at, at+1)
		o.MessageStats.Add(&other.MessageStats)
		o.ObjectTotals.Connections += other.ObjectTotals.Connections
		o.ObjectTotals.Channels += other.ObjectTotals.Channels
		o.ObjectTotals.Consumers += other.ObjectTotals.Consumers
	}
	return missing
}
