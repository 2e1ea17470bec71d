package clusters

import (
	"net/http"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// Each request reaches a leader that was elected a moment ago. That leader may not yet have heard from
// the target of the transfer.
func TestLeadershipCanBeTransferredAgainAtOnce(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	for i := range bt.Size(60, 6) {
		c.Post("b1", "transfer", map[string]any{"group": bt.FirstGroup, "to": c.Names[i%3]}, http.StatusOK)
	}
}
