package queue

// scheduler owns the list of queues that the next dispatch visits. A queue is listed when it may be able to deliver
// again, for example because it has new messages or one of its consumers can receive more. So a dispatch never has to
// look at idle queues.
type scheduler struct {
	reports *unackedReports

	pending []*dispatchQueue // Dispatcher.DispatchPending drains it
}

// schedule adds a queue to the work list of DispatchPending.
func (sc *scheduler) schedule(dq *dispatchQueue) {
	if !dq.pending {
		dq.pending = true
		sc.pending = append(sc.pending, dq)
	}
}

// joinServiceQueue puts a consumer at the end of the list of consumers that its queue serves in turn, if the
// consumer can receive and is not there yet.
func (sc *scheduler) joinServiceQueue(c *consumer) {
	// The number of messages that the consumer could receive (its capacity) may have changed. A length limit that
	// refuses publishes ignores that many ready messages, so the leader must report the new number in the log.
	sc.reports.noteChange(c.queue)
	if c.list == nil && c.canReceive() {
		c.queue.consumersAt(c.Priority).push(c)
		sc.schedule(c.queue)
	}
}

// wake takes the next consumer that is blocked by its channel's prefetch limit, and lets it compete for messages again.
// It does nothing if the limit still allows no delivery.
//
// The consumer's queue may have no message for it, while the channel's other waiting consumers could use the free
// prefetch. So the consumer has the flag "woken" until it uses that prefetch, and wakeNext checks the flag.
func (sc *scheduler) wake(ch *channel) {
	c := ch.waiting.first
	if c == nil || ch.full() {
		return
	}
	c.leaveList()
	if !c.woken { // A woken consumer is already in c.queue.woken.
		c.woken = true
		c.queue.woken = append(c.queue.woken, c)
	}
	sc.joinServiceQueue(c)
}

// wakeNext is called at the end of a queue's dispatch. If a woken consumer of that queue did not use its channel's free
// prefetch, wakeNext wakes the channel's next waiting consumer.
func (sc *scheduler) wakeNext(dq *dispatchQueue) {
	for i := 0; i < len(dq.woken); i++ { // wake may append to dq.woken
		if c := dq.woken[i]; c.woken {
			c.woken = false
			sc.wake(c.channel)
		}
	}
	clear(dq.woken)
	dq.woken = dq.woken[:0]
}

// retryAwaiting reschedules a queue that waits for a higher high-water mark. Call it when the queue's next message
// may have changed: each priority has its own mark, so the new message may not have to wait.
func (sc *scheduler) retryAwaiting(dq *dispatchQueue) {
	if dq.awaitsReserve {
		dq.awaitsReserve = false
		sc.schedule(dq)
	}
}
