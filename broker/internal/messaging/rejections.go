package messaging

import (
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A client's rejection of a message that must be dead-lettered takes these steps:
//
//  1. rejections.add collects it in a run, with the channel's other rejections from the same queue and group.
//  2. When the channel's settlements are submitted, rejections.handOver passes each run to its group.
//  3. inFlight.beginDeadLetters counts the run for the channel, and charges it to the connection's window for dead
//     letters. That window bounds the unfinished rejections, and so slows a client that rejects too fast.
//  4. inFlight.endDeadLetters undoes step 3, once the group has answered.

// rejections collects the messages that a channel rejects for dead-lettering, and preserves their
// order per queue. Only the channel's owner uses this type.
type rejections struct {
	pending []*rejection                 // rejections not yet sent to their groups, in order
	latest  map[entry.QueueID]*rejection // each queue's latest rejection, sent or pending
}

// rejection is a run of rejected messages from one queue in one group.
type rejection struct {
	from     *channelQueue
	messages []entry.Range // nil once the messages are handed to their group
}

// add appends a message to its queue's latest run, or to a new one.
func (r *rejections) add(from *channelQueue, message entry.MessageID) {
	run := r.latest[from.queue.ID]
	// A channel reaches a queue through two buffers if it has used the queue before and after a move.
	if run == nil || run.messages == nil || run.from.buffer != from.buffer {
		run = r.beginRun(from)
	}
	run.messages = entry.AppendID(run.messages, message)
}

func (r *rejections) beginRun(from *channelQueue) *rejection {
	if r.latest == nil {
		r.latest = make(map[entry.QueueID]*rejection)
	}
	run := &rejection{from: from}
	r.latest[from.queue.ID] = run
	r.pending = append(r.pending, run)
	return run
}

// handOver hands the pending rejections to their groups. The slot is the calling goroutine's turn to use a CPU, and is
// released while handOver waits.
func (r *rejections) handOver(slot *slots.Slot) {
	for _, p := range r.pending {
		p.from.buffer.submitAnnotations() // The annotations must reach the group before their messages are dead-lettered.
		p.from.buffer.deadLetter(p.from.channel, p.from.queue, p.messages, slot)
		p.messages = nil
	}
	r.pending = nil
	if len(r.latest) > maxChannelQueues { // Bound the memory of a channel that uses ever new queues.
		r.latest = nil
	}
}

// unfinishedRejections counts a channel's runs that were handed over and are not dead-lettered yet. The outbox's lock
// guards it.
type unfinishedRejections struct {
	count   int
	waiting []func() // Invariant: empty if count is 0.
}

// finishOne counts one run as finished. After the last one, it returns the waiting callbacks of afterDeadLetters.
func (u *unfinishedRejections) finishOne() (waiting []func()) {
	u.count--
	if u.count == 0 {
		waiting, u.waiting = u.waiting, nil
	}
	return waiting
}

// beginDeadLetters counts a channel's rejected messages until endDeadLetters. It blocks until their size fits into
// the connection's window for dead letters, or until the connection is closing.
func (f *inFlight) beginDeadLetters(ch *Channel, size int) {
	f.windows.Reserve(&f.windows.DeadLetters, size)
	f.outbox.Lock()
	defer f.outbox.Unlock()
	ch.out.deadLetters.count++
}

// endDeadLetters undoes beginDeadLetters. After the channel's last rejection, it calls the callbacks of
// afterDeadLetters.
func (f *inFlight) endDeadLetters(ch *Channel, size int) {
	f.outbox.Lock()
	f.windows.Release(&f.windows.DeadLetters, size)
	waiting := ch.out.deadLetters.finishOne()
	f.outbox.Unlock()
	for _, done := range waiting {
		done()
	}
}

// afterDeadLetters calls done once the channel's rejections are dead-lettered. The answer to Close waits
// for that, because a client may remove the dead letters' binding as soon as it has the answer.
func (f *inFlight) afterDeadLetters(ch *Channel, done func()) {
	f.outbox.Lock()
	waits := ch.out.deadLetters.count > 0
	if waits {
		ch.out.deadLetters.waiting = append(ch.out.deadLetters.waiting, done)
	}
	f.outbox.Unlock()
	if !waits {
		done()
	}
}
