package client

import (
	"slices"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// settlement is the outcome of a delivery.
type settlement int

const (
	ack settlement = iota
	reject
	requeue
	failure        // requeues with basic.reject, which brokers count as a failed delivery
	replaced       // acks a failed message whose copy is confirmed; Stats.Acked does not count it
	release        // requeues, and counts as no attempt; it needs reasonsCapability
	alreadySent    // the broker has settled the delivery, in answer to a request
	ackedByReceipt // a transaction has removed the message; it needs receiptsCapability
)

// refusal is any settlement of a delivery but an ack.
type refusal struct {
	tag    uint64
	how    settlement
	reason Headers // the headers for the dead letter of a rejection; may be nil
}

// ackDelay is how long acks in quick succession may wait for each other. A write costs more than the rest of a small
// delivery's handling, and wakes the broker too.
const ackDelay = time.Millisecond

// settlements sends one channel's acks and nacks to the broker. One goroutine writes them.
// Settlements that arrive during a write form the next batch, and consecutive tags share one ack.
type settlements struct {
	channel *amqp091.Channel
	wake    chan struct{}
	done    chan struct{}
	enough  int // this many acks don't wait for more

	mu struct {
		sync.Mutex
		acks      []uint64 // delivery tags
		refusals  []refusal
		waiters   []chan struct{} // each is closed once the settlements before it are sent
		closed    bool
		gathering bool // the goroutine waits for more acks, and needs a signal only when the batch is due
		// The deliveries up to this tag have failed, unless they are settled before the close.
		failedThrough uint64
	}

	// The goroutine settlements.run owns these two fields. All tags up to and including s.low are
	// settled. The higher tags that are settled too are in s.ahead.
	low   uint64
	ahead runs
}

// newSettlements starts a channel's settlements. "spare" is the part of the prefetch that no handler works on. Waiting acks
// hold at most half of that, so that no handler runs out of deliveries.
func newSettlements(ch *amqp091.Channel, spare int) *settlements {
	s := &settlements{channel: ch, enough: spare / 2, wake: make(chan struct{}, 1), done: make(chan struct{})}
	go s.run()
	return s
}

// settle queues a delivery's outcome. It returns false if the channel is gone.
func (s *settlements) settle(tag uint64, how settlement, reason Headers) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed || s.channel.IsClosed() {
		return false
	}
	if how == ack || how == replaced {
		s.mu.acks = append(s.mu.acks, tag)
	} else {
		s.mu.refusals = append(s.mu.refusals, refusal{tag, how, reason})
	}
	if !s.mu.gathering || s.isDue() {
		signal(s.wake)
	}
	return true
}

// isDue reports whether the pending settlements must be sent at once. REQUIRES: mu held.
func (s *settlements) isDue() bool {
	return len(s.mu.acks) >= s.enough || len(s.mu.refusals) > 0 || len(s.mu.waiters) > 0 || s.mu.closed
}

// gather waits until the pending settlements are due, and at most for ackDelay.
func (s *settlements) gather() {
	s.mu.Lock()
	s.mu.gathering = !s.isDue()
	gathering := s.mu.gathering
	select {
	case <-s.wake: // The next batch has all that was signalled so far.
	default:
	}
	s.mu.Unlock()
	if !gathering {
		return
	}
	var late alarm
	defer late.release()
	select {
	case <-s.wake:
	case <-late.set(ackDelay):
	}
}

// failAtClose makes close report each unsettled delivery up to a tag as a failure.
func (s *settlements) failAtClose(through uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.failedThrough = through
}

// awaitSent waits at most closeTimeout until the settlements so far are sent.
func (s *settlements) awaitSent() {
	sent := make(chan struct{})
	s.mu.Lock()
	s.mu.waiters = append(s.mu.waiters, sent)
	s.mu.Unlock()
	signal(s.wake)
	withCloseTimeout(func() {
		select {
		case <-sent:
		case <-s.done:
		}
	})
}

// close sends the remaining settlements, and waits at most closeTimeout until they are sent.
func (s *settlements) close() {
	s.mu.Lock()
	s.mu.closed = true
	s.mu.Unlock()
	signal(s.wake)
	withCloseTimeout(func() { <-s.done })
}

func (s *settlements) run() {
	defer close(s.done)
	var acks []uint64
	var written time.Time
	for range s.wake {
		if time.Since(written) < ackDelay {
			s.gather()
		}
		s.mu.Lock()
		s.mu.gathering = false
		acks, s.mu.acks = s.mu.acks, acks[:0]
		refusals, closed, failedThrough := s.mu.refusals, s.mu.closed, s.mu.failedThrough
		waiters := s.mu.waiters
		s.mu.refusals, s.mu.waiters = nil, nil
		s.mu.Unlock()
		if s.write(acks, refusals) != nil {
			return
		}
		written = time.Now()
		for _, sent := range waiters {
			close(sent)
		}
		if closed {
			_ = s.write(nil, s.failures(failedThrough)) // A broken channel counts as a failure too.
			return
		}
	}
}

// failures returns a failure for each unsettled delivery up to a tag.
func (s *settlements) failures(through uint64) (list []refusal) {
	for tag := s.low + 1; tag <= through; tag++ {
		if !s.ahead.has(tag) {
			list = append(list, refusal{tag: tag, how: failure})
		}
	}
	return list
}

func (s *settlements) refuse(r refusal) error {
	switch {
	case r.how == alreadySent:
		return nil
	case r.how == release:
		return tell(s.channel, releaseRequest, Headers{"delivery-tag": int64(r.tag)})
	case r.how == ackedByReceipt:
		return tell(s.channel, ackedRequest, Headers{"delivery-tag": int64(r.tag)})
	case r.how == failure:
		return s.channel.Reject(r.tag, true)
	case r.reason != nil:
		return tell(s.channel, rejectRequest, Headers{"delivery-tag": int64(r.tag), "headers": r.reason})
	}
	return s.channel.Nack(r.tag, false, r.how == requeue)
}

// write sends a batch of settlements to the broker.
func (s *settlements) write(acks []uint64, refusals []refusal) error {
	for _, r := range refusals {
		if err := s.refuse(r); err != nil {
			return err
		}
		s.ahead.add(r.tag)
	}
	slices.Sort(acks)
	through, rest := s.advance(acks)
	if through > 0 {
		if err := s.channel.Ack(through, true); err != nil {
			return err
		}
	}
	for _, tag := range rest {
		if err := s.channel.Ack(tag, false); err != nil {
			return err
		}
		s.ahead.add(tag)
	}
	return nil
}

// advance raises s.low past consecutive settled tags. It returns the highest tag that one ack with
// the multiple flag can cover (0 for none), and the remaining acks.
func (s *settlements) advance(acks []uint64) (through uint64, rest []uint64) {
	for {
		next := s.low + 1
		if last, settled := s.ahead.cut(next); settled {
			s.low = last
			continue
		} else if len(acks) > 0 && acks[0] == next {
			through, acks = next, acks[1:]
		} else {
			return through, acks
		}
		s.low = next
	}
}
