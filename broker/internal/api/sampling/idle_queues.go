package sampling

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// With many queues, a round reads only those that may have changed. The others keep their samples. Time and the
// topology can give an idle queue a reason for attention too, so each round also reads some of them in turn.

// readInTurn is how many queues a round reads in any case. With no more queues than that, it reads all.
const readInTurn = 500

// queueChoice belongs to the sampling goroutine.
type queueChoice struct {
	names    []apitypes.QueueName // of all queues in the last round, if it chose among them
	turn     int                  // the index of the next queue whose turn it is
	restless []apitypes.QueueName // the next round must read these
	// sums holds the messages of all sampled queues, by vhost.
	sums map[string]messageSums
}

// messageSums holds the numbers of ready, unacked and delayed messages, and their bytes.
type messageSums [4]uint64

// readQueues returns the queues to record, and the names of all. The names are nil if it has read all queues.
func (s *Sampler) readQueues() (queues []apitypes.Queue, all []apitypes.QueueName) {
	c := &s.choice
	all = s.source.QueueNames()
	if len(all) <= readInTurn {
		c.names = nil
		return s.source.Queues(), nil
	}
	wanted := append(s.source.ChangedQueues(), c.restless...)
	if len(c.names) == 0 || &c.names[0] != &all[0] {
		c.names = all
		wanted = append(wanted, s.alignWith(all)...)
	}
	for range readInTurn {
		c.turn = (c.turn + 1) % len(all)
		wanted = append(wanted, all[c.turn])
	}
	base.Sort(wanted, apitypes.QueueName.Compare)
	return s.source.Describe(slices.Compact(wanted)), all
}

// alignWith forgets the deleted queues, and returns the new ones. O(queues).
func (s *Sampler) alignWith(all []apitypes.QueueName) (added []apitypes.QueueName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range all {
		if q := s.mu.queues[name]; q != nil {
			q.round = s.mu.round + 1
		} else {
			added = append(added, name)
		}
	}
	s.forgetQueues(s.mu.round + 1)
	return added
}

// forgetQueues drops the queues that a round has not found. REQUIRES: mu held.
func (s *Sampler) forgetQueues(round uint64) {
	for name, q := range s.mu.queues {
		if q.round != round {
			s.choice.replaceInSums(name.Vhost, &q.after, &queueSample{})
			delete(s.mu.queues, name)
		}
	}
}

func (c *queueChoice) replaceInSums(vhost string, before, after *queueSample) {
	sums, old := c.sums[vhost], before.sums()
	for i, n := range after.sums() {
		sums[i] += n - old[i]
	}
	base.Put(&c.sums, vhost, sums)
	if sums == (messageSums{}) {
		delete(c.sums, vhost)
	}
}

func (s *queueSample) sums() messageSums {
	return messageSums{s.backlog, s.unacked, s.delayed, s.bytes}
}

// isIdle reports whether a queue's samples stay right until its leader reports a change.
func isIdle(r *rate[queueSample]) bool {
	const lasting = oldMessages | noConsumers | nearLimit | paused | notMirrored
	same := r.before.Counters == r.after.Counters && r.before.sums() == r.after.sums() && r.before.ready == r.after.ready
	return same && r.after.known == allRates && r.after.unacked == 0 && r.after.needs&^lasting == 0
}

// recordQueues records the queues of a round, and completes the round's totals. REQUIRES: mu held.
func (s *Sampler) recordQueues(r *reading, now time.Time, seconds float64) {
	c := &s.choice
	c.restless = nil
	for i := range r.queues {
		q := &r.queues[i]
		samples := s.recordQueue(q, now, seconds)
		c.replaceInSums(q.Vhost, &samples.before, &samples.after)
		if q.Type == "stream" || !isIdle(samples) { // A stream's readers can fall behind without a change.
			c.restless = append(c.restless, q.Key())
		}
	}
	if r.names == nil {
		s.forgetQueues(s.mu.round)
	}
	total := figures.Totals{Queues: len(s.mu.queues)}
	for _, sums := range c.sums {
		total.MessagesReady += sums[0]
		total.MessagesUnacked += sums[1]
		total.MessagesDelayed += sums[2]
		total.MessagesBytes += sums[3]
	}
	SetQueueSums(&r.total, total)
}
