package bench

import (
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// latencyShards bounds the number of histograms, which take 200 KiB each. If there are more workers
// than histograms, the workers share them.
const latencyShards = 8

// latencies records one kind of latency for a run.
type latencies [latencyShards]latencyShard

type latencyShard struct {
	mu        sync.Mutex
	histogram *hdrhistogram.Histogram // made when first needed
}

// newHistogram returns a histogram for 1 µs to 10 minutes, with 3 significant digits.
func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, int64(10*time.Minute/time.Microsecond), 3)
}

func (l *latencies) of(worker int) *latencyShard { return &l[worker%latencyShards] }

// record adds a latency in nanoseconds, clipped to the histogram's range.
func (s *latencyShard) record(nanoseconds int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.histogram == nil {
		s.histogram = newHistogram()
	}
	microseconds := min(max(nanoseconds/1000, 1), s.histogram.HighestTrackableValue())
	// The only error is a value out of range.
	_ = s.histogram.RecordValue(microseconds)
}

// merged returns one histogram that combines all shards.
func (l *latencies) merged() *hdrhistogram.Histogram {
	all := newHistogram()
	for i := range l {
		l[i].mu.Lock()
		if l[i].histogram != nil {
			all.Merge(l[i].histogram)
		}
		l[i].mu.Unlock()
	}
	return all
}
