package streams

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// testRate is the rate of all processors together.
const testRate = 16 << 20

func withQueues(enqueues func() uint64) *Replays {
	return &Replays{Enqueues: enqueues, Rate: testRate / int64(runtime.GOMAXPROCS(0))}
}

// pauseAfter returns how long a replay far from its stream's end pauses after so much work.
func pauseAfter(ctx context.Context, s *Replays, r *Replay, work int) time.Duration {
	began := time.Now()
	r.Work = work
	r.GiveWay(ctx, s, 1, 1000)
	return time.Since(began)
}

func TestAReplayPausesOnlyForItsOwnWorkAndBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var enqueues atomic.Uint64
		s := withQueues(func() uint64 { return enqueues.Add(1) })
		left, leave := context.WithCancel(t.Context())
		leave()
		for range 100 {
			pauseAfter(left, s, new(Replay), 8<<20)
		}
		if got, want := pauseAfter(t.Context(), s, new(Replay), 1<<20), (1<<20)*time.Second/testRate; got > want || got < want/2 {
			t.Errorf("the pause after others have left is %v, want almost %v", got, want)
		}
		go pauseAfter(t.Context(), s, new(Replay), 8<<20)
		synctest.Wait()
		if got := pauseAfter(t.Context(), s, new(Replay), DeliveryBytes); got != 0 {
			t.Errorf("the pause after one delivery, beside a long replay, is %v, want none", got)
		}
		if got := pauseAfter(t.Context(), s, new(Replay), 512<<20); got != maxReplayPause {
			t.Errorf("the pause after a huge message is %v, want %v", got, maxReplayPause)
		}
	})
}

func TestTheLimitOfReplaysEndsWhenTheQueuesRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var enqueues uint64
		s, r, began := withQueues(func() uint64 { return enqueues }), new(Replay), time.Now()
		pauseAfter(t.Context(), s, r, 1)
		for enqueues++; time.Since(began) < 2*queueRest; {
			if pauseAfter(t.Context(), s, r, 1<<20) == 0 {
				break
			}
		}
		if took := time.Since(began); took < queueRest || took > queueRest+maxReplayPause || r.MaxBatch() != maxBatch {
			t.Errorf("the limit held for %v after the last message, want %v and then full batches", took, queueRest)
		}
	})
}
