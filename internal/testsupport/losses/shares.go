package losses

import (
	"fmt"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Shares counts the deliveries of some runs, and how many of them needed each excuse. A lost message counts
// under its excuse like a delivery. The zero value is empty.
type Shares struct {
	Deliveries int
	Excused    map[*Excuse]int
	// Repeats counts the deliveries of a message that its queue had delivered before, by their excuses. The key
	// nil counts those that a consumer had given back.
	Repeats map[*Excuse]int
}

// CountRepeat adds a repeat, and a use of its excuse unless that is nil.
func (s *Shares) CountRepeat(e *Excuse) {
	base.Put(&s.Repeats, e, s.Repeats[e]+1)
	if e != nil {
		s.Count(e, 1)
	}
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
	for e, n := range other.Repeats {
		base.Put(&s.Repeats, e, s.Repeats[e]+n)
	}
}

// String returns a table with a line for each excuse that was counted, even with 0 uses. A second table has the repeats.
func (s Shares) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "of %d deliveries, the ledger has excused:", s.Deliveries)
	for _, e := range all {
		if n, counted := s.Excused[e]; counted {
			fmt.Fprintf(&b, "\n%8d %7.3f %%  %s", n, 100*float64(n)/float64(max(s.Deliveries, 1)), e.Name)
		}
	}
	s.describeRepeats(&b)
	return b.String()
}

func (s Shares) describeRepeats(b *strings.Builder) {
	total := 0
	for _, n := range s.Repeats {
		total += n
	}
	if total == 0 {
		return
	}
	line := func(n int, name string) { fmt.Fprintf(b, "\n%8d %7.3f %%  %s", n, 100*float64(n)/float64(total), name) }
	fmt.Fprintf(b, "\nthe %d repeats have these causes:", total)
	line(s.Repeats[nil], "given back, which needs no excuse")
	for _, e := range all {
		if n := s.Repeats[e]; n > 0 {
			line(n, e.Name)
		}
	}
}
