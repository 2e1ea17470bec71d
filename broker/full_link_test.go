package broker

import (
	"slices"
	"strings"
	"sync"
	"testing"
)

// Clients of a mirror may have far more in flight than the link to the leader holds, so submissions
// must wait for room. Regression: the link refused them, the gateway resent them all, and this
// repeated for ever.
func TestMessagesWaitWhileALinkIsFull(t *testing.T) {
	const clients, publishes = 3, 30
	body := strings.Repeat("y", 270<<10)
	c := startCluster(t, 3)
	leader := c.leader(firstGroup)
	mirror := c.others(leader)[0]
	confirming(t, c.address(mirror)).declare("q", durableQueue)
	var wait sync.WaitGroup
	for range clients {
		wait.Go(func() {
			p := confirming(t, c.address(mirror))
			for range publishes {
				p.publish("", "q", body)
			}
			p.acks(1, publishes)
		})
	}
	wait.Wait()
	got := confirming(t, c.address(leader)).drain("q")
	if len(got) != clients*publishes || slices.ContainsFunc(got, func(b string) bool { return b != body }) {
		t.Errorf("got %d messages, want %d with the published body", len(got), clients*publishes)
	}
}
