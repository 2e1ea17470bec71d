package damage

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestAQueueWithoutAMajorityHasNoCounts(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups, c.Copies = 1, 1 })
	outsider := c.Brokers[c.Outsider(bt.FirstGroup)]
	bt.NewClient(t, outsider).Declare("q", nil)
	send(t, outsider, "", "q", 0, 1)
	testsupport.ExpectText(t, "the list", bt.Request(t, outsider, bt.Guest, "GET", "queues", "", 200), `"messages":1,`)
	c.Stop(c.Leader(bt.FirstGroup))
	for _, q := range append(bt.Get[[]map[string]any](t, outsider, "queues"), bt.Get[map[string]any](t, outsider, "queues/%2F/q")) {
		for _, count := range []string{"messages", "messages_ready", "messages_unacknowledged", "messages_persistent", "message_bytes", "consumers"} {
			if n, has := q[count]; has || q["counts_unknown"] != true || q["name"] != "q" {
				t.Errorf("the queue %v has %s %v and counts_unknown %v, want no count", q["name"], count, n, q["counts_unknown"])
			}
		}
	}
}
