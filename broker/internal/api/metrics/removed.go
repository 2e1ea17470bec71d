package metrics

import "github.com/mirrormq/mirrormq/internal/model/figures"

// countIndex is a reason or a cause: it indexes an array of counts, and names a label's value.
type countIndex interface {
	~uint8
	String() string
}

// totalBy returns a reading with one series for each count.
func totalBy[I countIndex](labelName string, get func(totals) []uint64) reading {
	return labelled(func(s *snapshot, add addSeries) {
		for i, n := range get(s.totals()) {
			add(float64(n), I(i).String())
		}
	}, labelName)
}

// discards is the reading of the dead messages that reached no queue.
var discards = totalBy[figures.Discard]("cause", func(t totals) []uint64 { return t.Discarded[:] })

// eachQueueBy returns a reading with one series for each count of each queue. It omits the counts that
// are 0, which would double the number of a broker's series.
func eachQueueBy[I countIndex](labelName string, get func(*queue) []uint64) reading {
	return labelled(func(s *snapshot, add addSeries) {
		list := s.queues()
		for at := range list {
			q := &list[at]
			for i, n := range get(q) {
				if n > 0 && !q.Stale {
					add(float64(n), label(q.Vhost), label(q.Name), I(i).String())
				}
			}
		}
	}, "vhost", "queue", labelName)
}

var (
	deathLabels = []string{"queue_type", "dead_letter_strategy"}
	// deathClasses holds the values of deathLabels.
	deathClasses = [...][]string{
		figures.ClassicDisabled:   {"rabbit_classic_queue", "disabled"},
		figures.ClassicAtMostOnce: {"rabbit_classic_queue", "at_most_once"},
		figures.QuorumDisabled:    {"rabbit_quorum_queue", "disabled"},
		figures.QuorumAtMostOnce:  {"rabbit_quorum_queue", "at_most_once"},
		figures.QuorumAtLeastOnce: {"rabbit_quorum_queue", "at_least_once"},
	}
)

// deaths returns a reading of the messages that died for one reason, with RabbitMQ's labels.
func deaths(why figures.Removal) reading {
	return labelled(func(s *snapshot, add addSeries) {
		for class, died := range s.totals().Deaths.ByClass {
			add(float64(died[why]), deathClasses[class]...)
		}
	}, deathLabels...)
}

func confirmedDeaths(s *snapshot, add addSeries) {
	add(float64(s.totals().Deaths.Confirmed), deathClasses[figures.QuorumAtLeastOnce]...)
}
