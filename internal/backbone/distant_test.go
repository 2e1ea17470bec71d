package backbone

import (
	"testing"
	"time"
)

func TestALaneToADistantPeerFollowsItsLine(t *testing.T) {
	const most = 4 << 20
	var p pace
	var received uint64
	now := time.Now()
	for _, step := range []struct{ arrives, want uint64 }{
		{0, leastTransit}, {1 << 20, 1 << 20}, {9 << 20, most}, {0, most / 2}, {0, most / 4},
	} {
		now, received = now.Add(transitTime), received+step.arrives
		p.follow(now, received, most)
		if p.transit != step.want {
			t.Errorf("after %d bytes, %d may be in transit, want %d", step.arrives, p.transit, step.want)
		}
	}
}
