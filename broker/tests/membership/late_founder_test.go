package membership

import (
	"errors"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// The late founder's flags place its further groups on other brokers than the running cluster does.
func TestALateFounderWithMoreGroupsFollowsTheCluster(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	const groups = 5
	c := bt.NewCluster(t, 4, func(c *broker.Config) {
		c.Founders = "majority"
		if c.Name == "b4" {
			c.Groups = groups
		}
	})
	c.Start("b1", "b2", "b3")
	bt.Request(t, c.Brokers["b1"], bt.Guest, "PUT", "queues/%2f/early", `{"durable":true}`, 201)
	if b, err := c.Launch(t.Context(), c.Configs["b4"]); !errors.Is(err, broker.ErrNewcomer) {
		c.Brokers["b4"] = b
		t.Fatalf("the first start has returned %v, want a restart with the cluster's members", err)
	}
	c.Start("b4")
	for _, name := range c.Names {
		c.Eventually(name+" to know a leader of each group", func() bool {
			led := slices.DeleteFunc(c.Status(name).Groups, func(g apitypes.ClusterGroup) bool { return g.ID > groups || g.Leader == "" })
			return len(led) == 1+groups
		})
	}
	bt.Request(t, c.Brokers["b4"], bt.Guest, "GET", "queues/%2f/early", "", 200)
}
