package counting

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Changes owns the list of queues whose counts may have changed recently.
//
// Each broker samples the counts of all queues. With many queues, asking for the idle ones would cost too much. So a
// sampler first asks which queues have changed since its last question. The questions of a term are numbered, and a
// cursor holds such a number. Nothing is recorded before the first question, so the list costs nothing if no sampler
// asks.
type Changes struct {
	// questions counts the calls of Since in this term, and so is the number of the latest question.
	questions uint64
	// The map "after" holds, for each queue, the number of the last question before the queue's latest change. It is
	// nil until the first question.
	after map[entry.QueueID]uint64
}

// A change is forgotten after maxMissedQuestions further questions, counted over all brokers.
const maxMissedQuestions = 256

// Note marks a queue as changed.
func (c *Changes) Note(q entry.QueueID) {
	if c.after != nil {
		c.after[q] = c.questions
	}
}

func (c *Changes) applied(fx *queue.Effects) {
	if c.after == nil {
		return
	}
	// These are the queues whose messages or delayed messages have changed, the new queues, and those with new
	// settings.
	for _, list := range [...][]entry.QueueID{fx.Touched, fx.DueChanged, fx.Created, fx.Configured} {
		for _, q := range list {
			c.Note(q)
		}
	}
	for _, q := range fx.Deleted {
		delete(c.after, q)
	}
}

// Since lists the queues that have changed after the answer with the given cursor.
// If the cursor is too old or from another term, the answer says that all queues may have changed.
func (c *Changes) Since(cursor groupmsg.Cursor, term uint64) groupmsg.Changes {
	if c.after == nil {
		c.after = make(map[entry.QueueID]uint64)
	}
	c.questions++
	answer := groupmsg.Changes{Cursor: groupmsg.Cursor{Term: term, Question: c.questions}}
	// The second condition catches a cursor that this leader has never given out.
	answer.All = cursor.Term != term || cursor.Question >= c.questions || c.questions-cursor.Question > maxMissedQuestions
	for q, after := range c.after {
		if c.questions-after > maxMissedQuestions {
			delete(c.after, q)
		} else if after >= cursor.Question && !answer.All {
			answer.Queues = append(answer.Queues, q)
		}
	}
	return answer
}
