package sampling

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/history"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// historySpan says how long samples are kept: every sample for ten minutes, and one sample per
// minute for a day.
var historySpan = history.Span{Recent: 120, Every: 12, Long: 24 * 60}

// maxHistoryBytes limits the total size of all queues' histories. See the function trim.
const maxHistoryBytes = 64 << 20

// historyRow stores a queueSample: its counters, its numbers of messages, and a stale flag.
// A sample is stale if the queue's leader did not answer. Such a sample repeats the last known counters.
type historyRow [staleColumn + 1]uint64

const staleColumn = 14

func newHistoryRow(s *queueSample) historyRow {
	stale := uint64(0)
	if s.stale {
		stale = 1
	}
	c := &s.Counters
	return historyRow{
		c.Publish, c.Confirm, c.ReturnUnroutable, c.DropUnroutable, c.Deliver, c.DeliverNoAck,
		c.Get, c.GetNoAck, c.GetEmpty, c.Redeliver, c.Ack,
		s.ready, s.unacked, s.delayed, stale,
	}
}

func (r *historyRow) sample() queueSample {
	return queueSample{Counters: figures.Counters{
		Publish: r[0], Confirm: r[1], ReturnUnroutable: r[2], DropUnroutable: r[3], Deliver: r[4], DeliverNoAck: r[5],
		Get: r[6], GetNoAck: r[7], GetEmpty: r[8], Redeliver: r[9], Ack: r[10],
	}, ready: r[11], unacked: r[12], delayed: r[13], stale: r[staleColumn] != 0}
}

// sampleHistory is the history of a sampled object. Its series is nil until the object's numbers
// change for the first time.
type sampleHistory struct {
	since  int64 // the tick of the object's first sample
	series *history.Series
}

// add records the sample of a tick.
func (p *sampleHistory) add(tick int64, r *rate[queueSample]) {
	if p.since == 0 {
		p.since = tick
		return
	}
	now := newHistoryRow(&r.after)
	if p.series == nil {
		before := newHistoryRow(&r.before)
		if slices.Equal(before[:staleColumn], now[:staleColumn]) {
			return
		}
		before[staleColumn] = 0 // Clear the stale flag, because this row stands for all earlier samples.
		p.series = history.NewSeries(historySpan, max(p.since, tick-historySpan.Every*historySpan.Long), before[:])
	}
	p.series.Add(historySpan, tick, now[:])
}

// trim drops the history of the least recently changed queues if the histories of all queues
// together exceed the given number of bytes.
func trim(queues map[apitypes.QueueName]*sampled[queueSample], tick int64, most int) {
	var kept []*sampleHistory
	for _, q := range queues {
		if q.series != nil {
			kept = append(kept, &q.sampleHistory)
		}
	}
	trimHistories(kept, tick, most)
}

// trimHistories is like trim, for any histories. REQUIRES: each history has a series.
func trimHistories(kept []*sampleHistory, tick int64, most int) {
	size := 0
	for _, p := range kept {
		size += p.series.Size()
	}
	if size <= most {
		return
	}
	base.Sort(kept, func(a, b *sampleHistory) int { return int(a.series.Changed() - b.series.Changed()) })
	for _, p := range kept {
		size -= p.series.Size()
		p.series, p.since = nil, tick
		if size <= most*7/8 {
			return
		}
	}
}

// ClearHistory drops all histories. The rates stay.
func (s *Sampler) ClearHistory() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range s.mu.queues {
		q.sampleHistory = sampleHistory{since: s.mu.tick}
	}
	s.mu.whole.sampleHistory = sampleHistory{since: s.mu.tick}
	s.mu.cluster.clear()
}

// Window selects samples from a history, by their maximum age and the interval between them. The
// zero value selects nothing.
type Window struct{ Age, Step time.Duration }

// Windows holds the requested windows for queue lengths and for message rates.
type Windows struct{ Lengths, Rates Window }

// NumbersPerQueue returns an estimate of how many history values the windows yield for each queue.
func (s *Sampler) NumbersPerQueue(w Windows) int {
	points := func(w Window) int { return int(w.Age / max(w.Step, s.interval)) }
	return 3*points(w.Lengths) + len(messageCounters)*points(w.Rates)
}

// point is one sample in the history.
type point struct {
	at time.Time
	queueSample
}

// points returns the samples in a window, newest first. All brokers use the same sample times.
// REQUIRES: mu held.
func (s *Sampler) points(of *sampled[queueSample], w Window) []point {
	if w.Age == 0 {
		return nil
	}
	step := max(int64(w.Step/s.interval), 1)
	now := s.mu.tick / step * step
	last := newHistoryRow(&of.after)
	first := max(s.mu.tick-int64(w.Age/s.interval)+1, of.since)
	if of.series != nil {
		first = max(first, s.mu.tick-historySpan.Every*historySpan.Long+1)
	} else {
		last[staleColumn] = 0 // Clear the stale flag, because this row stands for all samples.
	}
	var points []point
	next := min((first+step-1)/step*step, now) // The oldest requested tick.
	add := func(row *historyRow) {
		if sample := row.sample(); !sample.stale { // Skip stale samples: they would make a chart show a stall and then a spike.
			points = append(points, point{time.Unix(0, next*int64(s.interval)), sample})
		}
		next += step
	}
	if of.series != nil {
		var before historyRow
		known := false
		of.series.Each(historySpan, next, s.mu.tick, func(tick int64, row []uint64) {
			for known && next < tick && next <= now {
				add(&before)
			}
			copy(before[:], row)
			if tick == next && next <= now {
				add(&before)
			}
			known = true
		})
	}
	for next <= now {
		add(&last)
	}
	slices.Reverse(points)
	return points
}
