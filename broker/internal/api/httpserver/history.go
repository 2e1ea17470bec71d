package httpserver

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/history"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// historySpan says how long samples are kept: every sample for ten minutes, and one sample per
// minute for a day.
var historySpan = history.Span{Recent: 120, Every: 12, Long: 24 * 60}

const (
	// maxHistoryBytes limits the total size of all queues' histories. See the function trim.
	maxHistoryBytes = 64 << 20
	// maxPoints limits the number of samples in one window. maxNumbers limits the number of history
	// values in one response.
	maxPoints  = 2000
	maxNumbers = 1_000_000
)

// historyRow stores a queueSample: its counters, its numbers of messages, and a stale flag.
// A sample is stale if the queue's leader did not answer. Such a sample repeats the last known counters.
type historyRow [staleColumn + 1]uint64

const staleColumn = 14

func newHistoryRow(s *queueSample) historyRow {
	c, stale := &s.Counters, uint64(0)
	if s.stale {
		stale = 1
	}
	return historyRow{
		c.Publish, c.Confirm, c.ReturnUnroutable, c.DropUnroutable, c.Deliver, c.DeliverNoAck, c.Get, c.GetNoAck, c.GetEmpty, c.Redeliver, c.Ack,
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

func (r *rates) clearHistory() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, q := range r.mu.queues {
		q.sampleHistory = sampleHistory{since: r.mu.tick}
	}
	r.mu.whole.sampleHistory = sampleHistory{since: r.mu.tick}
	r.mu.cluster.clear()
}

// window selects samples from a history, by their maximum age and the interval between them. The
// zero value selects nothing.
type window struct{ age, incr time.Duration }

// windows holds the requested windows for queue lengths and for message rates.
type windows struct{ lengths, rates window }

// numbers returns an estimate of how many history values these windows yield per queue.
func (w windows) numbers(interval time.Duration) int {
	return 3*int(w.lengths.age/max(w.lengths.incr, interval)) + len(messageCounters)*int(w.rates.age/max(w.rates.incr, interval))
}

// windowsOf reads RabbitMQ's lengths_age, lengths_incr, msg_rates_age and msg_rates_incr, all in seconds.
func windowsOf(r *http.Request) windows {
	query := r.URL.Query()
	read := func(name string) (w window) {
		age, _ := strconv.Atoi(query.Get(name + "_age"))
		incr, _ := strconv.Atoi(query.Get(name + "_incr"))
		if age <= 0 || incr <= 0 || age/incr > maxPoints || age > 366*24*3600 {
			return w
		}
		return window{time.Duration(age) * time.Second, time.Duration(incr) * time.Second}
	}
	return windows{read("lengths"), read("msg_rates")}
}

// windowsQuery encodes the request's window parameters for forwarding to other brokers.
func windowsQuery(r *http.Request) string {
	asked := make(url.Values)
	for _, name := range []string{"lengths_age", "lengths_incr", "msg_rates_age", "msg_rates_incr"} {
		if n, err := strconv.Atoi(r.URL.Query().Get(name)); err == nil {
			asked.Set(name, strconv.Itoa(n))
		}
	}
	return asked.Encode()
}

// point is one sample in the history.
type point struct {
	at time.Time
	queueSample
}

// recent holds the current rates of a queue or of the broker, and the requested part of its history.
type recent struct {
	rate[queueSample]
	lengths, counted []point
}

// recentOf returns the rate of s and its history within the windows w. REQUIRES: mu held.
func (r *rates) recentOf(s *sampled[queueSample], w windows) recent {
	return recent{s.rate, r.points(s, w.lengths), r.points(s, w.rates)}
}

// length returns the rate of change and the history of a queue length.
func (r *recent) length(get func(*queueSample) uint64) apitypes.Details {
	d := detailed(r.change(get), r.lengths, false, get)
	if r.after.known == noRates {
		d.Rate = apitypes.UnknownRate()
	}
	return d
}

func (r *recent) ready() apitypes.Details {
	return r.length(func(q *queueSample) uint64 { return q.ready })
}
func (r *recent) unacked() apitypes.Details {
	return r.length(func(q *queueSample) uint64 { return q.unacked })
}
func (r *recent) delayed() apitypes.Details {
	return r.length(func(q *queueSample) uint64 { return q.delayed })
}
func (r *recent) messages() apitypes.Details { return r.length((*queueSample).messages) }

// capacity estimates how well consumers keep up. It checks the queue at three times: at the last
// two samples, and now. It returns the fraction of these checks that found no ready messages.
func (r *recent) capacity(now *apitypes.Queue) float64 {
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

// stats returns the given current counters together with their rates and history.
func (r *recent) stats(now *figures.Counters) *apitypes.MessageStats {
	stats := newMessageStats(now, rate[figures.Counters]{r.before.Counters, r.after.Counters, r.seconds}, r.counted)
	for _, c := range messageCounters {
		if r.after.known == noRates || r.after.known == replicatedRates && c.name != "publish" && c.name != "confirm" {
			c.in(stats).Rate = apitypes.UnknownRate()
		}
	}
	return stats
}

// points returns the samples in a window, newest first. All brokers use the same sample times.
// REQUIRES: mu held.
func (r *rates) points(s *sampled[queueSample], w window) []point {
	if w.age == 0 {
		return nil
	}
	step := max(int64(w.incr/r.interval), 1)
	now, last := r.mu.tick/step*step, newHistoryRow(&s.after)
	first := max(r.mu.tick-int64(w.age/r.interval)+1, s.since)
	if s.series != nil {
		first = max(first, r.mu.tick-historySpan.Every*historySpan.Long+1)
	} else {
		last[staleColumn] = 0 // Clear the stale flag, because this row stands for all samples.
	}
	var points []point
	next := min((first+step-1)/step*step, now) // The oldest requested tick.
	add := func(row *historyRow) {
		if sample := row.sample(); !sample.stale { // Skip stale samples: they would make a chart show a stall and then a spike.
			points = append(points, point{time.Unix(0, next*int64(r.interval)), sample})
		}
		next += step
	}
	if s.series != nil {
		var before historyRow
		known := false
		s.series.Each(historySpan, next, r.mu.tick, func(tick int64, row []uint64) {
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
