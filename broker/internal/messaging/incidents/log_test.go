package incidents

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// reportedSeconds runs half an hour of looks. It returns the first and the last second with a case, and
// the number of looks between them that had none.
func reportedSeconds(before func(second int), look func(time.Time) []apitypes.Case) (seconds [3]int) {
	first, last, found := 0, 0, 0
	for second := 5; second <= 1800; second += 5 {
		before(second)
		if len(look(time.Unix(int64(second), 0))) > 0 {
			last, found = second, found+1
			if first == 0 {
				first = second
			}
		}
	}
	if found == 0 {
		return seconds
	}
	return [3]int{first, last, (last-first)/5 + 1 - found}
}

func TestALoopIsOneMessageThatKeepsReturning(t *testing.T) {
	for _, c := range []struct {
		name    string
		until   int // the last second with a delivery
		every   int
		message func(second int) int
		want    [3]int
	}{
		{"a fast loop that ends", 100, 5, func(int) int { return 1 }, [3]int{15, 155, 0}},
		{"a consumer that crashes every two minutes", 600, 120, func(int) int { return 1 }, [3]int{240, 835, 0}},
		{"three messages take turns", 100, 5, func(s int) int { return s / 5 % 3 }, [3]int{20, 155, 0}},
		{"messages that soon reach their delivery limit", 1000, 5, func(s int) int { return s / 10 }, [3]int{}},
		{"a loop after the first witness has left", 200, 5, func(s int) int { return min(s, 10) }, [3]int{80, 255, 0}},
	} {
		var in Log
		got := reportedSeconds(func(second int) {
			if second <= c.until && second%c.every == 0 {
				in.AddReturned(7, entry.MessageID(c.message(second)), func() apitypes.Case { return apitypes.Case{} })
			}
		}, in.Loops)
		if got != c.want || len(in.mu.loops) > 0 {
			t.Errorf("%s: first second, last second and gaps are %v with %d records left, want %v and none", c.name, got, len(in.mu.loops), c.want)
		}
	}
}

func TestUnroutablePublishesAreReportedWhileTheyRecur(t *testing.T) {
	for _, c := range []struct {
		name         string
		until, every int
		want         [3]int
	}{
		{"one publish", 5, 5, [3]int{5, 60, 0}},
		{"a steady publisher that is corrected", 300, 5, [3]int{5, 355, 0}},
		{"a publish every three minutes has a gap only at first", 720, 180, [3]int{180, 1075, 24}},
	} {
		var in Log
		var of atomic.Uint64
		got := reportedSeconds(func(second int) {
			if second <= c.until && second%c.every == 0 {
				of.Add(1)
				in.AddUnroutable(&of, apitypes.Case{})
			}
		}, in.Unroutable)
		if got != c.want || len(in.mu.unrouted) > 0 {
			t.Errorf("%s: first second, last second and gaps are %v with %d records left, want %v and none", c.name, got, len(in.mu.unrouted), c.want)
		}
	}
}

func TestIncidentsAreBounded(t *testing.T) {
	var in Log
	for i := range 2 * MaxCases {
		in.AddUnroutable(new(atomic.Uint64), apitypes.Case{})
		in.AddReturned(entry.QueueID(i), 1, func() apitypes.Case { return apitypes.Case{} })
	}
	if len(in.mu.unrouted) != MaxCases || len(in.mu.loops) != MaxCases {
		t.Errorf("there are %d and %d records, want %d each", len(in.mu.unrouted), len(in.mu.loops), MaxCases)
	}
}
