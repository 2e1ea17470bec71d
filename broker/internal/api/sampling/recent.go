package sampling

import (
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// Recent holds the current rates of a queue, a vhost or the broker, and the requested part of its history.
// The zero value has no samples.
type Recent struct {
	rate[queueSample]
	lengths, counted []point
}

// Queue returns a queue's rates, and its history within the windows.
func (s *Sampler) Queue(q *apitypes.Queue, w Windows) Recent {
	s.mu.Lock()
	defer s.mu.Unlock()
	queue := s.mu.queues[q.Key()]
	if queue == nil { // The queue is not sampled yet: use its current numbers as its history.
		queue = &sampled[queueSample]{}
		queue.after = newQueueSample(q)
		queue.since = s.mu.tick
	}
	return s.recentOf(queue, w)
}

// Broker is like Queue, for the messages of all queues and the counters of this broker's clients.
func (s *Sampler) Broker(w Windows) Recent {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.recentOf(&s.mu.whole, w)
}

// recentOf returns an object's rate, and its history within the windows. REQUIRES: mu held.
func (s *Sampler) recentOf(of *sampled[queueSample], w Windows) Recent {
	return Recent{of.rate, s.points(of, w.Lengths), s.points(of, w.Rates)}
}

// Vhosts returns the sum of the queues' samples for each vhost, without a history. It takes O(queues) time.
func (s *Sampler) Vhosts() map[string]Recent {
	s.mu.Lock()
	defer s.mu.Unlock()
	sums := make(map[string]Recent)
	for name, q := range s.mu.queues {
		sum := sums[name.Vhost]
		sum.after.add(q.after)
		if q.seconds > 0 {
			sum.before.add(q.before)
			sum.seconds = q.seconds
		}
		sums[name.Vhost] = sum
	}
	return sums
}

// Counts holds the counters and the messages of one or more queues.
type Counts struct {
	figures.Counters
	Ready, Unacked, Delayed uint64
}

// Add adds a queue's current numbers.
func (c *Counts) Add(q *apitypes.Queue) {
	c.Counters.Add(&q.Counters)
	c.Ready += q.Ready
	c.Unacked += q.Unacked
	c.Delayed += q.Delayed
}

// Counts returns the numbers of the last sample.
func (r *Recent) Counts() Counts {
	return Counts{Counters: r.after.Counters, Ready: r.after.ready, Unacked: r.after.unacked, Delayed: r.after.delayed}
}

// Attention returns the reasons why a queue needs an operator, most urgent first.
func (r *Recent) Attention() []string { return r.after.needs.names() }

// length returns the rate of change and the history of a queue length.
func (r *Recent) length(get func(*queueSample) uint64) apitypes.Details {
	d := detailed(r.change(get), r.lengths, false, get)
	if r.after.known == noRates {
		d.Rate = apitypes.UnknownRate()
	}
	return d
}

// Ready returns the rate of change and the history of the ready messages.
func (r *Recent) Ready() apitypes.Details {
	return r.length(func(q *queueSample) uint64 { return q.ready })
}

// Unacked is like Ready, for the unacked messages.
func (r *Recent) Unacked() apitypes.Details {
	return r.length(func(q *queueSample) uint64 { return q.unacked })
}

// Delayed is like Ready, for the delayed messages.
func (r *Recent) Delayed() apitypes.Details {
	return r.length(func(q *queueSample) uint64 { return q.delayed })
}

// Messages is like Ready, for the sum of all three.
func (r *Recent) Messages() apitypes.Details { return r.length((*queueSample).messages) }

// Capacity estimates how well consumers keep up. It checks the queue at three times: at the last
// two samples, and now. It returns the fraction of these checks that found no ready messages.
func (r *Recent) Capacity(now *apitypes.Queue) float64 {
	if now.Consumers == 0 {
		return 0
	}
	free := 0.0
	for _, ready := range []uint64{r.before.ready, r.after.ready, now.Ready} {
		if ready == 0 {
			free++
		}
	}
	return free / 3
}

// Stats returns the given current counters together with their rates and history.
func (r *Recent) Stats(now *figures.Counters) *apitypes.MessageStats {
	stats := newMessageStats(now, rate[figures.Counters]{r.before.Counters, r.after.Counters, r.seconds}, r.counted)
	for _, c := range messageCounters {
		if r.after.known == noRates || (r.after.known == replicatedRates && c.name != "publish" && c.name != "confirm") {
			c.in(stats).Rate = apitypes.UnknownRate()
		}
	}
	return stats
}

// newMessageStats returns the counters with their rates.
func newMessageStats(now *figures.Counters, r rate[figures.Counters], points []point) *apitypes.MessageStats {
	var stats apitypes.MessageStats
	for _, c := range messageCounters {
		details := detailed(r.of(c.get), points, true, func(s *queueSample) uint64 { return c.get(&s.Counters) })
		*c.in(&stats) = apitypes.Counter{Total: c.get(now), Details: details}
	}
	return &stats
}

// messageCounters are the counters of a message_stats object.
var messageCounters = []struct {
	name string
	in   func(*apitypes.MessageStats) *apitypes.Counter
	get  func(*figures.Counters) uint64
}{
	{
		"ack", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.Ack },
		func(c *figures.Counters) uint64 { return c.Ack },
	},
	{
		"confirm", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.Confirm },
		func(c *figures.Counters) uint64 { return c.Confirm },
	},
	{
		"deliver", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.Deliver },
		func(c *figures.Counters) uint64 { return c.Deliver },
	},
	{
		"deliver_get", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.DeliverGet },
		(*figures.Counters).DeliverGet,
	},
	{
		"deliver_no_ack", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.DeliverNoAck },
		func(c *figures.Counters) uint64 { return c.DeliverNoAck },
	},
	{
		"drop_unroutable", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.DropUnroutable },
		func(c *figures.Counters) uint64 { return c.DropUnroutable },
	},
	{
		"get", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.Get },
		func(c *figures.Counters) uint64 { return c.Get },
	},
	{
		"get_empty", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.GetEmpty },
		func(c *figures.Counters) uint64 { return c.GetEmpty },
	},
	{
		"get_no_ack", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.GetNoAck },
		func(c *figures.Counters) uint64 { return c.GetNoAck },
	},
	{
		"publish", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.Publish },
		func(c *figures.Counters) uint64 { return c.Publish },
	},
	{
		"redeliver", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.Redeliver },
		func(c *figures.Counters) uint64 { return c.Redeliver },
	},
	{
		"return_unroutable", func(s *apitypes.MessageStats) *apitypes.Counter { return &s.ReturnUnroutable },
		func(c *figures.Counters) uint64 { return c.ReturnUnroutable },
	},
}

// detailed combines a rate with its samples and their averages. It ignores decreases of a counter,
// because a counter starts again from zero when its queue is deleted and declared again.
func detailed(rate apitypes.Rate, points []point, isCounter bool, get func(*queueSample) uint64) apitypes.Details {
	d := apitypes.Details{Rate: rate}
	if len(points) == 0 {
		return d
	}
	sum, change := 0.0, 0.0
	for i := range points {
		n := get(&points[i].queueSample)
		sum += float64(n)
		if i > 0 {
			if rise := float64(get(&points[i-1].queueSample)) - float64(n); rise > 0 || !isCounter {
				change += rise
			}
		}
		d.Samples = append(d.Samples, apitypes.Sample{Value: n, Time: points[i].at.UnixMilli()})
	}
	average := sum / float64(len(points))
	if seconds := points[0].at.Sub(points[len(points)-1].at).Seconds(); seconds > 0 {
		change /= seconds
	}
	d.Average, d.AverageRate = &average, &change
	return d
}
