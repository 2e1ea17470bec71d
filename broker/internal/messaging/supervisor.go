package messaging

import (
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/overdue"
	"github.com/mirrormq/mirrormq/queue"
)

// supervisor handles what happens to a connection's consumers without a request from the client: a queue is deleted,
// a right may be revoked, or a delivery is overdue: it has stayed unacked for longer than its consumer timeout.
// Other goroutines notice these events. But a channel belongs to the reader, so they call attendSoon, and the reader
// then calls attend. Except for attend and endOverdue, the methods are safe from any goroutine.
type supervisor struct {
	service   *Service
	client    *clientInfo
	peer      Peer
	life      *lifecycle
	outbox    *output
	consumers *consumerSet
	channels  *channelSet

	timeouts      overdue.Timer[*channelQueue] // checks periodically for overdue deliveries; has a lock of its own
	rightsInDoubt atomic.Bool                  // the reader must call Connection.endRevoked
}

// RecheckSoon implements access.Supervisor.
func (v *supervisor) RecheckSoon() {
	v.rightsInDoubt.Store(true)
	v.attendSoon()
}

// attendSoon asks the reader to call attend, whether the reader pauses or waits for input.
func (v *supervisor) attendSoon() {
	v.outbox.CallReader()
	v.peer.Interrupt()
}

// attend ends the consumers that have timed out. Unless
// attendSoon was called first, it does nothing and returns false. Only the reader may call it.
func (v *supervisor) attend() bool {
	called := v.outbox.TakeCall()
	if !called || !v.life.isRunning() {
		return false
	}
	v.endOverdue()
	return true
}

func (v *supervisor) endOverdue() {
	for from, timeout := range v.timeouts.Take() {
		from.channel.endIfOverdue(from, timeout)
	}
}

// consumerCancelled tells the client that its consumer's queue was deleted. A group's goroutine may call it. The flag
// "unseen" says that no leader saw the queue end while the consumer was attached. The queue may then have been lost
// with a broker, and not deleted.
func (v *supervisor) consumerCancelled(id queue.ConsumerID, unseen bool) {
	if s := v.consumers.consumerByID(id); s != nil {
		v.consumers.endWithoutQueue(s, unseen)
	}
}

// watch starts the periodic checks for deliveries that exceed the given timeout, unless it is 0.
func (v *supervisor) watch(timeout time.Duration) { v.timeouts.Watch(timeout) }

// checkSoon starts the checks after a change that may have given any delivery a new timeout.
func (v *supervisor) checkSoon() { v.timeouts.CheckSoon() }

// stop ends the checks. REQUIRES: the connection has ended.
func (v *supervisor) stop() { v.timeouts.Stop() }

// The remaining methods implement overdue.Connection, through which the timer finds overdue deliveries.

func (*supervisor) Now() time.Time { return time.Now() }

func (*supervisor) AfterFunc(d time.Duration, f func()) func() bool {
	return time.AfterFunc(d, f).Stop
}

func (v *supervisor) Running() bool { return v.life.isRunning() }

func (v *supervisor) Timeout(from *channelQueue) time.Duration {
	return from.timeout(v.service.routing.CurrentRecord(from.queue))
}

func (v *supervisor) OnOverdue() { v.attendSoon() }

// Ages returns the age of the oldest unacked delivery of each consumer or Get. The timer stops when no entry of the
// result has a timeout. So a consumer that has no unacked delivery, but may get one, is listed too, with the age 0.
func (v *supervisor) Ages() map[*channelQueue]time.Duration {
	ages := make(map[*channelQueue]time.Duration)
	for _, ch := range v.channels.all() {
		for _, from := range v.consumers.ackedQueues(ch) {
			ages[from] = 0
		}
	}
	for _, ch := range v.channels.open() {
		ch.unacked.age(v.client.started, ages)
	}
	return ages
}
