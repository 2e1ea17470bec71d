package messaging

import (
	"runtime"
	"sync"
	"time"
)

// A replay reads the messages that a stream had when the consumer began. Nothing but the processors limits its
// speed. Go's scheduler has no priorities, so each step of a queue's confirm would wait behind it for milliseconds.
// Therefore all replays of a broker share a limited rate while its queues get messages.

const (
	// replayRate is that rate for each processor, in bytes per second.
	replayRate = 32 << 20
	// deliveryBytes is how many bytes the broker can read and send in the time that it needs for a delivery.
	deliveryBytes = 256
	// replayBatch bounds the deliveries of a limited replay's batch, so that no confirm waits long behind one.
	replayBatch = 128
	// replayBurst is how long unused rate is kept. It makes up for timers that are late.
	replayBurst = 2 * time.Millisecond
	// queueRest is how long the queues count as used after a message.
	queueRest = time.Second
	// replayLead is how many times as fast as its stream's publishers a replay may always be. Otherwise the limit
	// could keep it from ever catching up, and retention would remove the messages ahead of it.
	replayLead = 4
)

// replay is a pump's part of the limit.
type replay struct {
	from, end uint64 // the pump's offset and the stream's end after the first batch; 0 before that
	work      int    // of the current batch, in bytes
	limited   bool   // the limit applied to the last batch
}

func (r *replay) maxBatch() int64 {
	if r.limited {
		return replayBatch
	}
	return maxStreamBatch
}

// pause ends a batch that has brought the pump to the offset, and returns how long the pump must wait.
func (r *replay) pause(s *Service, offset, end uint64) (pause time.Duration) {
	if r.work == 0 {
		return 0
	}
	if r.end == 0 {
		r.from, r.end = offset, end
	}
	published := max(end, r.end) - r.end // Another broker's copy may know an earlier end.
	if r.limited = offset < r.end && offset-r.from >= replayLead*published; r.limited {
		pause, r.limited = s.replays.charge(r.work, s.config.Enqueues())
	}
	r.work = 0
	return pause
}

// replayPace shares replayRate among a broker's replays. Safe for concurrent use.
type replayPace struct {
	mu       sync.Mutex
	enqueues uint64    // Config.Enqueues at the last call
	called   time.Time // when that was
	usedTill time.Time // the queues count as used until then
	paidTill time.Time // the replays have used up the rate until then
}

// charge counts a replay's work, in bytes, and returns how long the replay must pause.
func (p *replayPace) charge(bytes int, enqueues uint64) (pause time.Duration, limited bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if enqueues != p.enqueues && now.Sub(p.called) < queueRest { // An earlier message may be of any age.
		p.usedTill = now.Add(queueRest)
	}
	if p.enqueues, p.called = enqueues, now; !now.Before(p.usedTill) {
		return 0, false
	}
	cost := time.Duration(bytes) * time.Second / replayRate / time.Duration(runtime.GOMAXPROCS(0))
	pause = max(p.paidTill.Sub(now), -replayBurst) + cost
	p.paidTill = now.Add(pause)
	return pause, true
}
