package queue

import "github.com/mirrormq/mirrormq/internal/model/entry"

// Consumers can make a queue take more memory, in two ways. A message that pauses for a retry takes more than a
// ready one. And a queue that is ordered by key needs a record, called a line, for each key in use; a line takes
// ten times as much as a message. A memory alarm doesn't stop that growth, because an alarm must not stop
// consumers. So the dispatcher limits this memory, which it calls pending.
//
// At the limit, a queue with delayed retry, or with messages that are set aside, delivers nothing until some pauses end
// or some messages leave. A queue that is ordered by key adds no messages to its lines. It still delivers the messages
// that are already in lines, because a line is freed only when its messages are gone.

// leastPendingBytes is how much each queue may use even at the limit. So one queue can't stop the others.
const leastPendingBytes = 64 << 10

// pendingUse tracks the memory of the pending messages and keys of all queues.
type pendingUse struct {
	scheduler *scheduler
	reports   *unackedReports

	bytes, limit int64
	waiting      []*dispatchQueue // the queues that have dispatchQueue.atLimit set
	unreported   []entry.QueueID  // the queues that have hit the limit for the first time since the last TakeLimited
}

// PendingBytes returns the bytes that count against the limit of LimitPending.
func (d *Dispatcher) PendingBytes() int64 { return d.pendingUse.bytes }

// LimitPending limits the bytes that paused messages and the keys of ordered queues take in the
// whole group. Without this call, there is no limit.
func (d *Dispatcher) LimitPending(bytes int64) { d.pendingUse.limit = bytes }

// TakeLimited returns the queues that have had to wait at that limit. It returns each queue only once.
func (d *Dispatcher) TakeLimited() (queues []entry.QueueID) {
	queues, d.pendingUse.unreported = d.pendingUse.unreported, nil
	return queues
}

// linesBytes returns the memory of the queue's lines. The queue may be nil.
func (dq *dispatchQueue) linesBytes() int64 {
	if dq == nil || dq.order == nil {
		return 0
	}
	return int64(len(dq.order.lines)) * lineBytes
}

// count updates a queue's part of the group's total. If the total is then below the limit, count schedules the waiting
// queues for a dispatch. dq.owners.live is the number of the queue's paused and unacked messages.
func (use *pendingUse) count(dq *dispatchQueue) {
	bytes := dq.linesBytes()
	if dq.state.settings.Retry.Enabled() {
		bytes += int64(dq.owners.live) * pauseBytes // Unacked messages count, because one nack can pause them all.
	} else {
		bytes += int64(dq.paused) * pauseBytes // These messages are set aside.
	}
	use.bytes += bytes - dq.pendingBytes
	dq.pendingBytes = bytes
	if len(use.waiting) == 0 || use.bytes >= use.limit {
		return
	}
	for _, waiting := range use.waiting {
		waiting.atLimit = false
		use.scheduler.schedule(waiting)
	}
	use.waiting = nil
}

// hasRoom reports whether the memory limit lets a queue deliver one more message, or add one to its lines. If the
// result is false, the queue is dispatched again when it changes, or when the group's total falls below the limit.
func (use *pendingUse) hasRoom(dq *dispatchQueue) bool {
	use.count(dq)
	if use.bytes < use.limit || dq.pendingBytes < leastPendingBytes {
		return true
	}
	if !dq.atLimit {
		dq.atLimit, use.waiting = true, append(use.waiting, dq)
	}
	if !dq.wasAtLimit {
		dq.wasAtLimit, use.unreported = true, append(use.unreported, dq.state.id)
	}
	// A length limit that refuses publishes ignores as many ready messages as the consumers could receive (their
	// capacity). The memory limit keeps those messages from the consumers, so the leader must report a capacity of 0.
	use.reports.noteChange(dq)
	return false
}

// awaitsRoom reports whether the limit holds back the next message of a queue that is not ordered by
// key. For a queue that is ordered by key, Dispatcher.nextFor checks the limit.
func (use *pendingUse) awaitsRoom(dq *dispatchQueue) bool {
	pauses := dq.state.settings.Retry.Enabled() || dq.paused > 0
	return pauses && dq.order == nil && !use.hasRoom(dq)
}
