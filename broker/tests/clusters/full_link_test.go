package clusters

import (
	"slices"
	"strings"
	"sync"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// Clients of a mirror may have far more data in flight than the link to the leader can hold, so
// submissions must wait for room. Regression: the link refused the submissions, the gateway resent
// them all, and this cycle repeated forever.
func TestMessagesWaitWhileALinkIsFull(t *testing.T) {
	t.Parallel()
	const clients, publishes = 3, 30
	body := strings.Repeat("y", 270<<10)
	c := bt.StartCluster(t, 3)
	leader := c.PreferredLeader(bt.FirstGroup)
	mirror := c.Others(leader)[0]
	bt.Confirming(t, c.Address(mirror)).Declare("q", bt.DurableQueue)
	var wait sync.WaitGroup
	for range clients {
		wait.Go(func() {
			p := bt.Confirming(t, c.Address(mirror))
			for range publishes {
				p.Publish("", "q", body)
			}
			p.ExpectAcks(1, publishes)
		})
	}
	wait.Wait()
	got := bt.Confirming(t, c.Address(leader)).Drain("q")
	if len(got) != clients*publishes || slices.ContainsFunc(got, func(b string) bool { return b != body }) {
		t.Errorf(bt.BrokenPromise+"got %d messages, want %d with the published body", len(got), clients*publishes)
	}
}
