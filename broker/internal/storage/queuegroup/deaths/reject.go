package deaths

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// Rejections owns the clients' rejections until their messages have a job in the Tracker.
type Rejections struct {
	replica *replica.Replica

	tracker *Tracker
	late    []func() // the calls of rejectLate that must be repeated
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
//
// Normally the channel holds all the messages, and they become one job of the Tracker. But its gateway repeats the
// request when it resumes its session, and the leader may have dismissed that session and requeued a message meanwhile.
// Such a rejection is "late", and takes the message wherever it is. For example, a channel rejects the messages 1 to 4,
// but holds only 2. Another channel holds 1, message 3 is being moved, and this broker doesn't find 4.
//
//  1. Reject takes 2 from the channel, and 1 from the other channel. They become one job, in the request's order.
//  2. It confirms that this broker still leads. A broker that has lost the lead without knowing it may lack messages
//     that a relocation has since brought from another group. So only then is it sure that 4 is gone.
//  3. rejectLate looks again, in each round, until 3 has left the queue, or has come back and can be taken.
//  4. The callback waits for the queue's jobs, as for any rejection.
func (r *Rejections) Reject(from *gateway.Session, m *gateway.Message, done func()) {
	q, ranges := m.Queue, m.Ranges
	held := r.replica.Dispatcher.Reject(m.Channel, q, ranges)
	if len(held) > 0 && entry.Count(held) == entry.Count(ranges) {
		r.tracker.deadLetter(q, queue.Rejected, m.Channel, held)
		r.tracker.answerLater(q, from.IfServed(done))
		return
	}
	late, _ := r.replica.Dispatcher.RejectLate(q, ranges)
	if taken := inOrderOf(ranges, slices.Concat(held, late)); len(taken) > 0 {
		r.tracker.deadLetter(q, queue.Rejected, m.Channel, taken)
	}
	from.AfterReadIndex(func() { r.rejectLate(from, q, ranges, done) })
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

// rejectLate dead-letters messages, whichever channel holds them. Two kinds of messages are "undecided", and can't be
// taken yet. One is leaving the queue for another reason, such as a move, but comes back if that fails. The other
// belongs to a queue that is being relocated, and may have been copied to the new group already.
//
// While any message is undecided, rejectLate tries again in each round, and the callback waits. A relocated message
// stays undecided until it has left this group, and so has reached its new group.
func (r *Rejections) rejectLate(from *gateway.Session, q entry.QueueID, ranges []entry.Range, done func()) {
	taken, undecided := r.replica.Dispatcher.RejectLate(q, ranges)
	if len(taken) > 0 {
		// The channel 0 means that the job belongs to no channel.
		r.tracker.deadLetter(q, queue.Rejected, 0, taken)
	}
	if undecided {
		r.late = append(r.late, from.IfServed(func() { r.rejectLate(from, q, ranges, done) }))
	} else {
		r.tracker.answerLater(q, from.IfServed(done))
	}
}

// RepeatLate tries the waiting rejections again. The leader calls it in each round.
func (r *Rejections) RepeatLate() {
	waiting := r.late
	r.late = nil
	for _, repeat := range waiting {
		repeat()
	}
}

// HasRejections reports whether a queue has an unfinished job that still counts as a channel's rejection. A later
// leader would deliver such messages again, if their deaths don't reach the log. So a leader that removes a session
// from the log calls HasRejections, and marks such a queue's messages as redelivered.
//
// A job that has to wait, for example for memory, stops counting as a rejection when its deaths are logged, because no
// later leader delivers those messages again.
func (d *Tracker) HasRejections(q entry.QueueID) bool {
	return slices.ContainsFunc(d.jobsOf(q), func(j *deadLetterJob) bool { return j.channel != 0 })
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
