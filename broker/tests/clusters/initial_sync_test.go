package clusters

import (
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestANewCopyFailsTheCheckUntilItVotes(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 5)
	holders, outsider := c.Group("b1", 1).Members, c.Outsider(1)
	answers := func(want string) func() bool {
		return func() bool {
			_, text := bt.Try(t, c.Brokers[outsider], bt.Guest, "GET", "health/checks/initial-sync", "")
			return strings.Contains(text, want)
		}
	}
	c.Eventually("a broker without new replicas to pass", answers(`"ok"`))
	c.Stop(holders[:2]...) // Without a majority, the group can't give the new copy a vote.
	c.Post(outsider, "place", apitypes.GroupPlace{Group: 1, Brokers: c.Running()}, 200)
	c.Eventually("the check to name the new replica", answers("the new replica of group 1"))
	c.Start(holders[:2]...)
	c.Eventually("the new replica to pass", answers(`"ok"`))
}
