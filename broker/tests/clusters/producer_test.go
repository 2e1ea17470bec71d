package clusters

import (
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// Each broker writes checkpoints when it stops, so the restart restores the producers' state from
// checkpoints.
func TestAClusterRemembersProducersOverARestart(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3)
	leader := c.PreferredLeader(bt.FirstGroup)
	p := bt.NewProducer(t, c.Address(leader), "p")
	p.Declare("q", nil)
	p.PublishSequences("q", 1, 3)
	p.PublishSequences("q", 4)
	c.Stop(c.Running()...)
	c.Start(c.Names...)
	p = bt.NewProducer(t, c.Address(c.Leader(bt.FirstGroup)), "p")
	p.PublishSequences("q", 1, 2, 3, 4, 5)
	p.ExpectSequences("q", 1, 3, 4, 2, 5)
}
