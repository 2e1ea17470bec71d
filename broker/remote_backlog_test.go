package broker_test

import (
	"errors"
	"io"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
)

// Regression: the other broker handled the next backup's request before the end of the last one, and refused it.
func TestABacklogThatIsReadToItsEndHoldsUpNoBackup(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2, func(c *broker.Config) { c.Groups, c.Copies = 1, 1 })
	for _, b := range c.Brokers {
		bt.AwaitFormed(t, b)
	}
	reader := c.Brokers[c.Others(c.PreferredLeader(bt.FirstGroup))[0]].Cluster().Bodies()
	for range 2 {
		backlog, err := reader.Backlog(t.Context(), bt.FirstGroup, groupmsg.CopyRequest{})
		bt.Must(t, err)
		defer backlog.Close()
		if _, err := backlog.Next(); !errors.Is(err, io.EOF) {
			t.Fatalf("reading an empty backlog gave %v, want EOF", err)
		}
	}
}
