package losses

import (
	"fmt"
	"strings"
)

// Shares counts the deliveries of some runs, and how many of them needed each excuse. A lost message counts
// under its excuse like a delivery. The zero value is empty.
type Shares struct {
	Deliveries int
	Excused    map[*Excuse]int
}

// Count adds n uses of an excuse.
func (s *Shares) Count(e *Excuse, n int) {
	if s.Excused == nil {
		s.Excused = map[*Excuse]int{}
	}
	s.Excused[e] += n
}

// Add adds the counts of another run.
func (s *Shares) Add(other Shares) {
	s.Deliveries += other.Deliveries
	for e, n := range other.Excused {
		s.Count(e, n)
	}
}

// String returns a table with a line for each excuse that was counted, even with 0 uses.
func (s Shares) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "of %d deliveries, the ledger has excused:", s.Deliveries)
	for _, e := range all {
		if n, counted := s.Excused[e]; counted {
			fmt.Fprintf(&b, "\n%8d %7.3f %%  %s", n, 100*float64(n)/float64(max(s.Deliveries, 1)), e.Name)
		}
	}
	return b.String()
}
