package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// changes tells the brokers' samplers which queues' counts may have changed, so that they need not ask for the idle ones.
// It records nothing until the first question of a term, and only a cluster with many queues asks.
type changes struct {
	questions uint64
	// after holds the number of questions before each queue's latest change.
	after map[entry.QueueID]uint64
}

// maxMissedQuestions is for how many questions, of all brokers together, a change is kept.
const maxMissedQuestions = 256

func (c *changes) note(q entry.QueueID) {
	if c.after != nil {
		c.after[q] = c.questions
	}
}

func (c *changes) applied(fx *queue.Effects) {
	if c.after == nil {
		return
	}
	for _, list := range [...][]entry.QueueID{fx.Touched, fx.DueChanged, fx.Created, fx.Configured} {
		for _, q := range list {
			c.note(q)
		}
	}
	for _, q := range fx.Deleted {
		delete(c.after, q)
	}
}

// since lists the queues that have changed after the answer with the given cursor.
func (c *changes) since(cursor gateway.Cursor, term uint64) gateway.Changes {
	if c.after == nil {
		c.after = make(map[entry.QueueID]uint64)
	}
	c.questions++
	answer := gateway.Changes{Cursor: gateway.Cursor{Term: term, Question: c.questions}}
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
