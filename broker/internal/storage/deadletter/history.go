package deadletter

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// newEntrant copies a dead letter that goes to the given queues, one of which is a history: see topology.Entrant.
func newEntrant(j *Job, exchange string, keys []string, letter *entry.Content, chance uint64, queues []*topology.Queue) topology.Entrant {
	source, cause, key := j.record, j.Cause, []byte(keys[0])
	bcc, field, body := slices.Clone(letter.BCC), slices.Clone(letter.Field()), slices.Clone(letter.Body)
	e := topology.Entrant{
		Message: topology.Message{Key: key, More: slices.Clone(keys[1:]), Properties: letter.Properties, Chance: chance},
		Size:    2*len(field) + len(body) + 8*len(queues),
	}
	for _, q := range queues {
		e.Reached = append(e.Reached, q.ID)
	}
	e.Route = func(s *topology.State, m topology.Message) []*topology.Queue {
		m.Deduplicated = nil                             // No exchange deduplicates a dead letter.
		now, _ := routeFrom(s, source, exchange, bcc, m) // A deleted exchange leads nowhere.
		if cause == queue.Rejected {
			return now
		}
		headers := m.Headers()
		return slices.DeleteFunc(now, func(q *topology.Queue) bool { return isCycle(q.Name, headers) })
	}
	e.AppendOp = func(ops []byte, to []entry.QueueID) []byte {
		return append(queueargs.AppendPublish(ops, to, []byte(exchange), key, field, len(body)), body...)
	}
	return e
}

// settleAfterCopies is like settle, but first serves the entrants. Meanwhile they count in the source group's window.
func (w *Worker) settleAfterCopies(d *deadLetters) {
	group, size := d.job.Source.ID(), 0
	for i := range d.entrants {
		size += d.entrants[i].Size
	}
	w.submitted(group, size)
	w.config.CopyToMissed(d.entrants, func(err error) {
		w.completed(group, size)
		if err != nil { // The broker is stopping, and the next leader repeats the dead letters.
			w.closeOne(d.job)
			return
		}
		w.settle(d)
	})
}
