package metrics

import (
	"slices"
)

// Audience reports whether the client of a scrape may see the names in a vhost. The nil Audience sees all names.
// One scrape's calls don't overlap.
type Audience func(vhost string) bool

// Anonymous is the Audience without a login.
func Anonymous(string) bool { return false }

// seriesFor adds the series that the snapshot's audience may see. Each series that names a queue, an exchange, a link or
// a reader has the label "vhost".
func (r *reading) seriesFor(s *snapshot, add addSeries) {
	at := slices.Index(r.labels, "vhost")
	if s.audience == nil || at < 0 {
		r.series(s, add)
		return
	}
	var hidden []float64
	r.series(s, func(value float64, labels ...string) {
		if labels[at] == "" || s.audience(labels[at]) {
			add(value, labels...)
		} else {
			hidden = append(hidden, value)
		}
	})
	if len(hidden) > 0 && r.standIn != nil {
		r.standIn(s, hidden, add)
	}
}

// worstIfHidden gives a reading one series with empty labels, which stands in for the hidden ones. An alert on the
// metric then still fires. The function "worst" picks that series' value.
func (r reading) worstIfHidden(worst func([]float64) float64) reading {
	r.standIn = func(_ *snapshot, hidden []float64, add addSeries) {
		add(worst(hidden), make([]string, len(r.labels))...)
	}
	return r
}

// totalsIfHidden is like worstIfHidden, for a counter of eachQueueBy. The broker's totals stand in, because a sum over
// the hidden queues would fall when one of them is deleted. As in eachQueueBy, a count of 0 has no series.
func (r reading) totalsIfHidden(totals reading) reading {
	r.standIn = func(s *snapshot, _ []float64, add addSeries) {
		totals.series(s, func(value float64, labels ...string) {
			if value > 0 {
				add(value, "", "", labels[0])
			}
		})
	}
	return r
}
