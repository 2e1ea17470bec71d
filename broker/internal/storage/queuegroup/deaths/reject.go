package deaths

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// Rejections owns the clients' rejections until their messages have a job in the Tracker.
type Rejections struct {
	replica *replica.Replica

	tracker *Tracker
	late    []*lateRejection // the rejections that RepeatLate must try again
}

// lateRejection is a rejection of messages that its channel no longer holds. A gateway repeats a rejection when it
// resumes its session, and the leader may have dismissed that session and requeued the messages meanwhile. A late
// rejection takes the messages wherever they are, even from another channel.
type lateRejection struct {
	from   *gateway.Session
	queue  entry.QueueID
	ranges []entry.Range
	answer func()
}

// NewRejections returns the part that adds rejected messages to a tracker.
func NewRejections(tracker *Tracker) *Rejections {
	return &Rejections{replica: tracker.replica, tracker: tracker}
}

// Follow drops the waiting rejections when this broker stops leading. Their gateways repeat them to the next leader.
func (r *Rejections) Follow() { r.late = nil }

// Reject dead-letters messages that a channel rejected from a queue with a dead-letter exchange. It calls the
// callback when they are dead-lettered. If the dead letters must wait for memory or disk space, it calls the
// callback as soon as their deaths are in the log. After the callback, this group delivers none of the messages
// again.
func (r *Rejections) Reject(from *gateway.Session, m groupmsg.DeadLetter, done func()) {
	q, answer := m.Queue, from.IfServed(done)
	held := r.replica.Dispatcher.Reject(m.Channel, q, m.Messages)
	holdsAll := len(held) > 0 && entry.Count(held) == entry.Count(m.Messages)
	if !holdsAll {
		r.beginLate(&lateRejection{from: from, queue: q, ranges: m.Messages, answer: answer}, m.Channel, held)
		return
	}
	r.tracker.deadLetter(q, queue.Rejected, m.Channel, held)
	r.tracker.answerLater(q, answer)
}

// beginLate makes one job of the messages that the channel has still held, and those that can be taken from elsewhere.
func (r *Rejections) beginLate(late *lateRejection, channel queue.ChannelID, held []entry.Range) {
	elsewhere, _ := r.replica.Dispatcher.RejectLate(late.queue, late.ranges)
	if taken := inOrderOf(late.ranges, slices.Concat(held, elsewhere)); len(taken) > 0 {
		r.tracker.deadLetter(late.queue, queue.Rejected, channel, taken)
	}
	// A message that this broker doesn't find is gone only if this broker still leads. A deposed leader may lack
	// messages that a relocation has since brought from another group.
	late.from.AfterReadIndex(func() { r.finishLate(late) })
}

// finishLate dead-letters the remaining messages of a late rejection, and lets the answer wait for the queue's jobs.
//
// If a message is "undecided", the rejection waits for the next round instead. Such a message is leaving the queue for
// another reason, such as a move, but comes back if that fails. Or its queue is being relocated, and it may have been
// copied to the new group already. It then stays undecided until it has left this group.
func (r *Rejections) finishLate(late *lateRejection) {
	taken, undecided := r.replica.Dispatcher.RejectLate(late.queue, late.ranges)
	if len(taken) > 0 {
		r.tracker.deadLetter(late.queue, queue.Rejected, noChannel, taken)
	}
	if undecided {
		r.late = append(r.late, late)
		return
	}
	r.tracker.answerLater(late.queue, late.answer)
}

// RepeatLate tries the waiting rejections again. The leader calls it in each round.
func (r *Rejections) RepeatLate() {
	waiting := r.late
	r.late = nil
	for _, late := range waiting {
		if late.from.Served() {
			r.finishLate(late)
		}
	}
}

// inOrderOf sorts the taken messages as the request lists them, so that they die in the order of their rejections. For
// the request 7, 3, 5 and the taken messages 3 and 7, it returns 7, 3.
func inOrderOf(request, taken []entry.Range) (sorted []entry.Range) {
	var left idset.Set
	for _, r := range taken {
		left.AddRange(r)
	}
	for _, r := range request {
		sorted = append(sorted, left.Intersect([]entry.Range{r})...)
		left.Remove(r) // A channel that has got a message twice may also reject it twice.
	}
	return sorted
}

// HasRejections reports whether a queue has an unfinished job that still counts as a channel's rejection. A later
// leader would deliver such messages again, if their deaths don't reach the log. So a leader that removes a session
// from the log calls HasRejections, and marks such a queue's messages as redelivered.
//
// A job that has to wait, for example for memory, stops counting as a rejection when its deaths are logged, because no
// later leader delivers those messages again.
func (d *Tracker) HasRejections(q entry.QueueID) bool {
	return slices.ContainsFunc(d.jobsOf(q), func(j *deadLetterJob) bool { return j.channel != noChannel })
}

// SubtractRejected removes from ids the messages of a channel's unfinished rejections. When a resuming channel reports
// such messages as unacked, the dispatcher refuses them. They still belong to the channel, so the leader must not tell
// it that it has lost them.
func (d *Tracker) SubtractRejected(ids *idset.Set, q entry.QueueID, channel queue.ChannelID) {
	for _, j := range d.jobsOf(q) {
		if j.channel == channel {
			ids.RemoveAll(j.Ranges)
		}
	}
}
