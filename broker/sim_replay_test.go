//go:build !race

package broker

import (
	"fmt"
	"slices"
	"testing"
)

// The seed decides a run, with one exception. If the operating system stalls a background goroutine for 10 ms, Go's
// runtime preempts it. Another one that woke at the same virtual instant then overtakes it. Both orders are
// right, but they give different histories. A starved machine changes up to one run in 30 in this way. A dependence
// on a map's order or on a select changes every other run, or more.
const (
	simReplays     = 24 // the number of runs that tell these causes apart
	simMostStalled = 6  // how many of them may differ from the usual history
)

// usualHistory plays a seed twice, and returns the hash of its history. If the two differ, more runs decide.
func usualHistory(play func() (hash uint64)) (usual uint64, err error) {
	first, again := play(), play()
	if first == again {
		return first, nil
	}
	runs := map[uint64]int{first: 1, again: 1}
	for range simReplays - 2 {
		runs[play()]++
	}
	for hash, count := range runs {
		if simReplays-count <= simMostStalled {
			return hash, nil
		}
	}
	return 0, fmt.Errorf("the runs by their history are %v, want at least %d with the same one", runs, simReplays-simMostStalled)
}

// mustRepeat fails the test unless a seed decides its history, and returns the hash of that history.
func mustRepeat(t *testing.T, seed uint64, play func() (hash uint64)) uint64 {
	t.Helper()
	usual, err := usualHistory(play)
	if err != nil {
		t.Fatalf("seed %d: %v", seed, err)
	}
	return usual
}

func TestOnlyARareHistoryCountsAsAStall(t *testing.T) {
	const usual = 7
	for name, c := range map[string]struct {
		first   []uint64 // The later runs have the usual history.
		runs    int
		repeats bool
	}{
		"no stall":                 {nil, 2, true},
		"a stall in the first run": {[]uint64{1}, simReplays, true},
		"six stalls":               {[]uint64{usual, 1, 1, 2, 3, 4, 5}, simReplays, true},
		"seven odd runs":           {[]uint64{usual, 1, 1, 2, 3, 4, 5, 6}, simReplays, false},
		"a map with two keys":      {slices.Repeat([]uint64{usual, 1}, simReplays/2), simReplays, false},
	} {
		runs := 0
		hash, err := usualHistory(func() uint64 {
			runs++
			if runs <= len(c.first) {
				return c.first[runs-1]
			}
			return usual
		})
		if repeats := err == nil && hash == usual; repeats != c.repeats || runs != c.runs {
			t.Errorf("%s: history %d and error %v after %d runs, want %d runs, and a pass: %v", name, hash, err, runs, c.runs, c.repeats)
		}
	}
}
