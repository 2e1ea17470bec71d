package sampling

import (
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// The queue gets one message per second for four days. A new leader restarts the counter half an
// hour before the end.
func TestHistorySurvivesCounterReset(t *testing.T) {
	s, f := newSampler()
	now := time.Unix(1_000_000_800, 0)
	q := &f.queues[0]
	for range 4 * 24 * 3600 / 5 {
		if now = now.Add(5 * time.Second); now.Unix() == 1_000_000_800+4*24*3600-1800 {
			q.Publish = 0
		}
		q.Publish += 5
		s.Sample(t.Context(), now)
	}
	publishes := func(w Window) apitypes.Details {
		recent := s.Queue(q, Windows{Rates: w})
		return recent.Stats(&q.Counters).Publish.Details
	}
	d := publishes(Window{Age: 4 * 24 * time.Hour, Step: time.Hour})
	if n, rate := len(d.Samples), *d.AverageRate; n != 24 || rate < 0.95 || rate > 1.05 {
		t.Errorf("got %d samples at %v/s, want 24 at about 1/s", n, rate)
	}
	d = publishes(Window{Age: 10 * time.Minute, Step: 5 * time.Second})
	for i, one := range d.Samples {
		if age := now.Unix() - one.Time/1000; age != int64(i)*5 || one.Value != q.Publish-uint64(age) {
			t.Fatalf("a sample has the value %v at an age of %d s, want samples 5 s apart that rise by 1/s", one.Value, age)
		}
	}
	if n := len(d.Samples); n != 120 {
		t.Errorf("got %d samples, want 120", n)
	}
}

func TestTrimDropsLeastRecentlyChangedHistory(t *testing.T) {
	queues := make(map[apitypes.QueueName]*sampled[queueSample])
	for i := range 100 {
		q := &sampled[queueSample]{}
		for tick := range int64(200) {
			if tick <= int64(i)+90 {
				q.sample(queueSample{ready: uint64(tick * tick)}, 5)
			} else {
				q.sample(q.after, 5)
			}
			q.add(tick+1, &q.rate)
		}
		queues[apitypes.QueueName{Vhost: "/", Name: fmt.Sprint(i)}] = q
	}
	trim(queues, 200, 1<<20)
	most := 0
	for i := range 100 {
		q := queues[apitypes.QueueName{Vhost: "/", Name: fmt.Sprint(i)}]
		if q.series == nil {
			t.Fatalf("queue %d has no history, although the limit is not reached", i)
		}
		most += q.series.Size()
	}
	trim(queues, 200, most/2)
	left := 0
	for i := range 100 {
		if queues[apitypes.QueueName{Vhost: "/", Name: fmt.Sprint(i)}].series != nil {
			left++
		} else if left > 0 {
			t.Errorf("queue %d lost its history, although a queue that changed less recently kept its own", i)
		}
	}
	if left < 20 || left > 60 {
		t.Errorf("%d of 100 queues have a history, want 20 to 60", left)
	}
}

func TestStaleSamplesAllocateNoSeriesForIdleQueue(t *testing.T) {
	s, f := newSampler()
	for i, stale := range []bool{false, true, false, true} {
		f.queues[0].Stale = stale
		s.Sample(t.Context(), time.Unix(1000+5*int64(i), 0))
	}
	recent := s.Queue(&f.queues[0], Windows{Lengths: Window{Age: time.Minute, Step: 5 * time.Second}})
	samples := recent.Messages().Samples
	if series := s.mu.queues[f.queues[0].Key()].series; series != nil || len(samples) != 4 {
		t.Errorf("got %d samples and the series %v, want 4 samples and no series", len(samples), series)
	}
}
