package messaging

import "sync/atomic"

// window counts a consumer's unacked deliveries, and enforces its prefetch when its group can't. The group doesn't
// count the messages that it has requeued during a network partition, although the client still holds them. So the group
// delivers too many. The writer holds the excess back until the client has settled others. The nil window has no limit.
type window struct {
	limit   int32
	unacked atomic.Int32
	lifted  atomic.Bool // the consumer is ending, so the limit does not apply: see liftWindow
	// The flag "holds" is set while a delivery is held back. Later deliveries must then wait too,
	// so that the order is kept. The writer owns the flag.
	holds bool
}

// newWindow returns nil if the group enforces no prefetch for the consumer: the consumer has none, needs no acks,
// reads a stream, or pulls.
func (s *consumer) newWindow() *window {
	if s.prefetch == 0 || s.noAck || s.stream != nil || s.channel.pull != nil {
		return nil
	}
	return &window{limit: int32(min(s.prefetch, 1<<31-1))}
}

func (w *window) count(n int32) {
	if w != nil {
		w.unacked.Add(n)
	}
}

func (w *window) hasRoom() bool { return w.unacked.Load() < w.limit || w.lifted.Load() }

// admits reports whether the writer may append a delivery. If not, the channel's next settlement wakes the writer.
func (w *window) admits(ch *Channel) bool {
	if w == nil || (!w.holds && w.hasRoom()) {
		return true
	}
	ch.prefetch.awaitsRoom.Store(true)
	w.holds = w.holds || !w.hasRoom() // Check again: a settlement just before awaitsRoom was set wakes nobody.
	return !w.holds
}

// reopen clears the flag "holds". The writer calls it before it retries the held-back deliveries, in their order.
func (w *window) reopen() {
	if w != nil {
		w.holds = false
	}
}

// liftWindow removes the limit of a consumer that is ending. The client must get all the consumer's deliveries before
// the notice of its end, so a held-back delivery would hold up that notice. REQUIRES: the outbox's lock is held.
func (cs *consumerSet) liftWindow(s *consumer) {
	w := s.channelQueue.window
	if w == nil {
		return
	}
	w.lifted.Store(true)
	if s.channel.prefetch.awaitsRoom.Load() {
		cs.outbox.PutRetry()
	}
}
