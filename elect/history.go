package elect

import "slices"

// History keeps the newest promotions (changes of leader), up to a limit. It is not safe for
// concurrent use.
type History struct {
	kept  []Promotion // oldest first
	bound int
	// These counters include all promotions that were ever added, not just the kept ones.
	total, unclean uint64
}

// NewHistory returns a History that keeps at most the given number of promotions, but at least one.
func NewHistory(bound int) *History { return &History{bound: max(bound, 1)} }

// Add adds p, and drops the oldest promotion if there are too many.
func (h *History) Add(p Promotion) {
	h.total++
	if !p.Clean {
		h.unclean++
	}
	if len(h.kept) == h.bound {
		h.kept = slices.Delete(h.kept, 0, 1)
	}
	h.kept = append(h.kept, p)
}

// Promotions returns a copy of the kept promotions, oldest first.
func (h *History) Promotions() []Promotion { return slices.Clone(h.kept) }

// Counts returns how many promotions were ever added, and how many of them were unclean (see
// Promotion.Clean).
func (h *History) Counts() (total, unclean uint64) { return h.total, h.unclean }
