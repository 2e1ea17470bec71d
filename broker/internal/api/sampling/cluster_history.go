package sampling

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/history"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// maxVhostHistoryBytes limits the total size of all vhosts' histories. A day of a busy vhost takes
// about 25 kB.
const maxVhostHistoryBytes = 16 << 20

// activityRow holds the numbers of ready, unacked and delayed messages, followed by a flow.
type activityRow [firstFlowColumn + len(flow{})]uint64

const firstFlowColumn = 3

// activity is the backlog and the traffic of one vhost or of all vhosts, in the whole cluster.
type activity struct {
	rate[activityRow]
	sampleHistory
}

// add records a tick. The flow in the given row counts only the messages since the previous tick.
func (a *activity) add(tick int64, row activityRow, seconds float64) {
	for i := firstFlowColumn; i < len(row); i++ {
		row[i] += a.after[i]
	}
	a.sample(row, seconds)
	if a.series == nil {
		a.since = tick
		a.series = history.NewSeries(historySpan, tick, row[:])
	} else {
		a.series.Add(historySpan, tick, row[:])
	}
}

// clusterHistory holds the activities. Its size does not depend on the number of queues.
type clusterHistory struct {
	whole     activity // includes the vhosts that were deleted since
	vhosts    map[string]*activity
	uncounted []string // see clientNews
}

// add records one round of sampling.
func (h *clusterHistory) add(tick int64, seconds float64, messages map[string]messageSums, news *clientNews) {
	rows := make(map[string]*activityRow, len(h.vhosts))
	rowOf := func(vhost string) *activityRow {
		if rows[vhost] == nil {
			rows[vhost] = new(activityRow)
		}
		return rows[vhost]
	}
	for vhost, sums := range messages {
		copy(rowOf(vhost)[:firstFlowColumn], sums[:])
	}
	for vhost, counted := range news.flows {
		copy(rowOf(vhost)[firstFlowColumn:], counted[:])
	}
	var whole activityRow
	for vhost, row := range rows {
		for i, n := range row {
			whole[i] += n
		}
		if h.vhosts[vhost] == nil { // The vhost was unused so far, so its history begins with zeros.
			h.vhosts[vhost] = &activity{}
			if h.whole.series != nil {
				h.vhosts[vhost].add(h.whole.since, activityRow{}, 0)
			}
		}
	}
	h.whole.add(tick, whole, seconds)
	kept := make([]*sampleHistory, 0, len(h.vhosts))
	for vhost, a := range h.vhosts {
		a.add(tick, *rowOf(vhost), seconds)
		kept = append(kept, &a.sampleHistory)
	}
	trimHistories(kept, tick, maxVhostHistoryBytes)
	h.uncounted = news.uncounted
}

// keepOnly drops the histories of the vhosts that no longer exist.
func (h *clusterHistory) keepOnly(exists map[string]bool) {
	maps.DeleteFunc(h.vhosts, func(vhost string, _ *activity) bool { return !exists[vhost] })
}

// clear drops all rows. The next round begins new series.
func (h *clusterHistory) clear() {
	h.whole.series = nil
	for _, a := range h.vhosts {
		a.series = nil
	}
}

// activityPoint is like an activityRow, but has rates instead of counters.
type activityPoint [len(activityRow{})]float64

// add adds the backlog of the row "after", and the rates between the two rows.
func (p *activityPoint) add(before, after *activityRow, seconds float64) {
	for i, n := range after {
		if i < firstFlowColumn {
			p[i] += float64(n)
		} else {
			p[i] += float64(n-before[i]) / seconds
		}
	}
}

// rates returns the point's rates, rounded to four decimal places. One message in ten minutes still shows.
func (p *activityPoint) rates() apitypes.CurrentRates {
	of := func(i int) float64 { return math.Round(p[firstFlowColumn+i]*1e4) / 1e4 }
	return apitypes.CurrentRates{Publish: of(0), Deliver: of(1), Ack: of(2), Redeliver: of(3), Unroutable: of(4)}
}

// each calls fn for the first row of each step within the window, and for the newest row. It also
// passes the row of the previous call, and the seconds since that row.
func (a *activity) each(w Window, now int64, interval time.Duration, fn func(tick int64, before, after *activityRow, seconds float64)) {
	if a.series == nil {
		return
	}
	step := max(int64(w.Step/interval), 1)
	from := now - min(int64(w.Age/interval), historySpan.Every*historySpan.Long)
	var before activityRow
	last := int64(-1)
	a.series.Each(historySpan, from, now, func(tick int64, row []uint64) {
		tick = max(tick, a.since) // The first long-term row is dated back to a full minute.
		if last >= 0 && (tick <= last || (tick/step == last/step && tick != now)) {
			return
		}
		after := activityRow(row)
		if last >= 0 {
			fn(tick, &before, &after, (time.Duration(tick-last) * interval).Seconds())
		}
		before, last = after, tick
	})
}

// History returns the sum of the named vhosts' histories, or the whole history if all is set.
func (s *Sampler) History(w Window, all bool, vhosts []string) apitypes.History {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := &s.mu.cluster
	// The whole history sets the timestamps, so that unused vhosts show zeros.
	points := make(map[int64]*activityPoint)
	h.whole.each(w, s.mu.tick, s.interval, func(tick int64, _, _ *activityRow, _ float64) { points[tick] = new(activityPoint) })
	var current activityPoint
	add := func(a *activity) {
		if a == nil || a.seconds <= 0 {
			return
		}
		current.add(&a.before, &a.after, a.seconds)
		a.each(w, s.mu.tick, s.interval, func(tick int64, before, after *activityRow, seconds float64) {
			if p := points[tick]; p != nil {
				p.add(before, after, seconds)
			}
		})
	}
	if all {
		add(&h.whole)
	}
	for _, vhost := range vhosts {
		add(h.vhosts[vhost])
	}
	v := newHistory()
	for _, tick := range slices.Sorted(maps.Keys(points)) {
		p := points[tick]
		rates := p.rates()
		v.Timestamps = append(v.Timestamps, time.Unix(0, tick*int64(s.interval)).UnixMilli())
		v.Ready = append(v.Ready, uint64(p[0]))
		v.Unacked = append(v.Unacked, uint64(p[1]))
		v.Delayed = append(v.Delayed, uint64(p[2]))
		v.Publish = append(v.Publish, rates.Publish)
		v.Deliver = append(v.Deliver, rates.Deliver)
		v.Ack = append(v.Ack, rates.Ack)
		v.Redeliver = append(v.Redeliver, rates.Redeliver)
		v.Unroutable = append(v.Unroutable, rates.Unroutable)
	}
	v.Uncounted = h.uncounted
	if h.whole.seconds > 0 {
		rates := current.rates()
		v.Current = &rates
	}
	return v
}

// newHistory returns a history whose lists JSON prints as [].
func newHistory() apitypes.History {
	return apitypes.History{
		Timestamps: []int64{}, Ready: []uint64{}, Unacked: []uint64{}, Delayed: []uint64{},
		Publish: []float64{}, Deliver: []float64{}, Ack: []float64{}, Redeliver: []float64{}, Unroutable: []float64{},
	}
}
