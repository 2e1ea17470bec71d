package raftgroup

import (
	"testing"
	"time"
)

func TestLingerGrowsWithEntryLatency(t *testing.T) {
	for _, c := range []struct {
		name        string
		submissions int
		took, want  time.Duration
	}{
		{"one submission per entry", 1, 3 * time.Millisecond, time.Millisecond},
		{"fast entries", 4, 300 * time.Microsecond, time.Millisecond},
		{"slow entries", 4, 2 * time.Millisecond, 4 * time.Millisecond},
		{"the disk hangs", 4, time.Minute, 5 * time.Millisecond},
	} {
		t.Run(c.name, func(t *testing.T) {
			var p entryPace
			now := time.Unix(1, 0)
			for index := uint64(1); index < 500; index += 2 {
				p.proposed(index, c.submissions, now)
				p.proposed(index+1, c.submissions, now.Add(c.took/2))
				now = now.Add(c.took)
				p.applied(index, now)
			}
			if got := p.linger().Round(10 * time.Microsecond); got != c.want {
				t.Errorf("linger() = %v, want %v", got, c.want)
			}
		})
	}
}

func TestAPublisherWithAFullWindowIsNotPipelining(t *testing.T) {
	for name, c := range map[string]struct {
		waiting []uint64 // the number of unconfirmed publishes at each new publish; the pattern repeats
		atLeast int      // atLeast and atMost bound how often IsPipelining is true in 100 publishes
		atMost  int
	}{
		"waits for each confirm":       {waiting: []uint64{1}},
		"keeps its window full":        {waiting: []uint64{10}},
		"fills its window at once":     {waiting: []uint64{500, 420, 500, 470}},
		"publishes at irregular times": {waiting: []uint64{1, 2, 2, 1, 4, 3, 1, 2}, atLeast: 50, atMost: 90},
	} {
		t.Run(name, func(t *testing.T) {
			var p PublisherPace
			on := 0
			for i := range 100 {
				if p.IsPipelining(c.waiting[i%len(c.waiting)]) {
					on++
				}
			}
			if on < c.atLeast || on > c.atMost {
				t.Errorf("IsPipelining was true for %d of 100 publishes, want %d to %d", on, c.atLeast, c.atMost)
			}
		})
	}
}
