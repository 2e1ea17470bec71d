package streams

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// A replay reads the messages that a stream had when the consumer began. Nothing but the processors limits its
// speed. Go's scheduler has no priorities, so a publish to a queue would wait behind the replay for milliseconds, at
// each step on the way to its confirm. Therefore a broker's replays share Replays.Rate while its queues get messages.
//
// Each replay pauses only for its own work, at its share of that rate. One token bucket for all replays would be
// unfair: readers that take one batch and leave would run up a debt, and the others would stand still until it is paid.

const (
	// maxBatch bounds the deliveries of one batch.
	maxBatch = 2048
	// DeliveryBytes is the fixed cost of one delivery, expressed in bytes. A batch's work is the bytes that it has
	// read, plus DeliveryBytes for each delivery.
	DeliveryBytes = 256
	// ReplayBatch bounds the deliveries of a limited replay's batch, so that no confirm waits long behind one.
	ReplayBatch = 128
	// replayBurst is how long a replay's unused rate is kept. It makes up for timers that are late.
	replayBurst = 2 * time.Millisecond
	// maxReplayPause bounds a pause, because a replay learns only at its next read that the stream has grown, and
	// that it must speed up (see ReplayLead).
	maxReplayPause = 100 * time.Millisecond
	// queueRest is how long the queues count as busy after one of them has got a message. Replays are limited only
	// while the queues are busy.
	queueRest = time.Second
	// A replay is never slowed below ReplayLead times the speed of its stream's publishers. Otherwise it could fall
	// further behind, until retention removes the messages ahead of it.
	ReplayLead = 4
)

// Replay holds one pump's use of the shared rate. A pump reads a stream for one consumer, in batches.
type Replay struct {
	from, end uint64    // the pump's offset and the stream's end after the first batch; 0 before that
	Work      int       // of the current batch, in bytes; the Scanner sets it, and GiveWay resets it
	limited   bool      // the limit applied to the last batch
	paidTill  time.Time // the replay has used up its share until then
}

// MaxBatch returns how many deliveries the next batch may have.
func (r *Replay) MaxBatch() int64 {
	if r.limited {
		return ReplayBatch
	}
	return maxBatch
}

// GiveWay is called after each batch, with the pump's offset and the stream's end. It pauses if the replay is far
// enough ahead of the stream's publishers, and the broker's queues are busy.
func (r *Replay) GiveWay(ctx context.Context, all *Replays, offset, end uint64) {
	work := r.Work
	r.Work = 0
	if work == 0 || all.Rate <= 0 {
		return
	}
	if r.end == 0 {
		r.from, r.end = offset, end
	}
	r.limited = r.maySlowDown(offset, end) && all.queuesBusy()
	if r.limited {
		r.pauseFor(ctx, all, work)
	}
}

// maySlowDown reports whether the pump still reads old messages, and has been at least ReplayLead times as fast as the
// publishers. Suppose that the first batch left the pump at offset 100, with the stream ending at 10,000, and that 500
// messages were published since. The offset must then be below 10,000, and at least 100 + 4 × 500.
func (r *Replay) maySlowDown(offset, end uint64) bool {
	// The end may seem to go back, if the last read came from another broker's replica that lags.
	published := max(end, r.end) - r.end
	return offset < r.end && offset-r.from >= ReplayLead*published
}

// pauseFor pauses for the time that a batch's work takes at this replay's share of the rate. With a Rate of 32 MiB/s, 2
// processors and 4 limited replays, the share is 16 MiB/s. A batch that has read 96 KiB and made 128 deliveries has
// 128 KiB of work, and so costs 7.8 ms. The time since the last pause was due to end counts as paid, up to replayBurst.
// If that was 1 ms ago, the replay pauses for 6.8 ms.
func (r *Replay) pauseFor(ctx context.Context, all *Replays, work int) {
	replays := all.pausing.Add(1) // including this one
	defer all.pausing.Add(-1)
	share := float64(all.Rate) * float64(runtime.GOMAXPROCS(0)) / float64(replays) // in bytes per second
	cost := time.Duration(float64(work) / share * float64(time.Second))
	now := time.Now()
	owed := max(r.paidTill.Sub(now), -replayBurst) // It is negative if earlier batches left some of the share unused.
	pause := min(owed+cost, maxReplayPause)
	r.paidTill = now.Add(pause)
	if pause > 0 {
		_ = base.Sleep(ctx, pause) // The pump checks ctx.
		all.paused.Add(int64(time.Since(now)))
	}
}

// Replays is what a broker's replays share. Safe for concurrent use.
type Replays struct {
	Rate int64 // bytes per second and processor; 0 or less for no limit
	// Enqueues returns a number that grows while the broker's queues get messages.
	Enqueues func() uint64

	// pausing counts the replays that are pausing now. A limited replay pauses most of the time, so this is about the
	// number of replays that share the rate.
	pausing atomic.Int64
	paused  atomic.Int64 // the sum of all pauses, in nanoseconds
	mu      struct {
		sync.Mutex
		enqueues uint64    // Enqueues at the last check
		checked  time.Time // when that was
		busyTill time.Time
	}
}

// Paused returns the sum of all pauses.
func (r *Replays) Paused() time.Duration { return time.Duration(r.paused.Load()) }

// queuesBusy reports whether a queue has got a message lately. It samples a count, so that a publish reads no clock.
func (r *Replays) queuesBusy() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, count := time.Now(), r.Enqueues()
	// A changed count says only that a message came since the last check. If that check was long ago, the message may
	// be old, and doesn't count.
	if count != r.mu.enqueues && now.Sub(r.mu.checked) < queueRest {
		r.mu.busyTill = now.Add(queueRest)
	}
	r.mu.enqueues, r.mu.checked = count, now
	return now.Before(r.mu.busyTill)
}
