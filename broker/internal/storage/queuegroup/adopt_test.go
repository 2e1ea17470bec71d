package queuegroup

import (
	"errors"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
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

func TestDelayedMessagesAreNotListedInTransit(t *testing.T) {
	u := newLeaderUnderTest(t, "b1")
	u.peers[0].Submit(&gateway.Submission{Ops: append(queue.AppendDelay(nil, queue.Delay{For: time.Hour}), publishOps()...)})
	u.run()
	adopt, _ := u.State().AppendAdopt(nil, linkQueue, 7)
	next := newLeaderUnderTest(t, "b1")
	next.peers[0].Submit(&gateway.Submission{Ops: append(queue.AppendDelete(nil, linkQueue, false), adopt...)})
	steps := [][]byte{queue.AppendDelayedArrived(nil, linkQueue), queue.AppendArrived(nil, linkQueue)}
	for i, want := range []error{ErrInTransit, ErrInTransit, nil} {
		if i > 0 {
			next.peers[0].Submit(&gateway.Submission{Ops: steps[i-1]})
		}
		next.run()
		answer := make(chan error, 1)
		go func() {
			_, _, err := next.Operator.BrowseDelayed(t.Context(), linkQueue, 0, 1)
			answer <- err
		}()
		wait.For(t, "the group answers", func() bool { next.run(); return len(answer) > 0 })
		if err := <-answer; !errors.Is(err, want) {
			t.Errorf("after %d steps, listing returned the error %v, want %v", i, err, want)
		}
	}
}
