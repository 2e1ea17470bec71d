package queuegroup

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

func TestExpiredKeysAreSweptOnceTheLevelHasRisen(t *testing.T) {
	u := newLeaderUnderTest(t, "b1")
	seen := queue.SeenKeys{Queue: linkQueue, Exchange: "x", Keys: []queue.SeenKey{{Left: time.Millisecond}}}
	u.peers[0].Submit(&gateway.Submission{Ops: queue.AppendRemember(nil, &seen, 0)})
	u.run()
	for i, want := range []uint64{1, 0} {
		level := uint64(topology.LowestLevel - 1 + i)
		u.raiseFormatLevel(level)
		u.clock = u.clock.Add(3 * time.Second)
		u.Loop.Tick()
		u.run()
		if got := u.State().KnownKeys(linkQueue); got != want {
			t.Errorf("at format level %d the queue keeps %d expired keys, want %d", level, got, want)
		}
	}
}
