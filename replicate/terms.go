package replicate

import (
	"errors"
	"fmt"
	"sort"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// terms stores the term of every entry from the floor (the checkpoint's position) to the end of the
// log. The terms are stored as runs of equal values. A log has one run per leader, so the runs take
// a few machine words instead of eight bytes per entry. Terms never decrease along a log.
type terms struct {
	// runs[i] is the first entry of a run. A run ends just before the next run, or at terms.last.
	// Invariant: the slice is never empty; Index and Term both ascend; runs[0].Index is the floor.
	runs []entry.Position
	last uint64
}

// readTerms finds the runs of a log by bisection. It calls the callback O(runs × log(entries)) times.
func readTerms(floor, last entry.Position, term func(index uint64) (uint64, error)) (terms, error) {
	t := terms{runs: []entry.Position{floor}, last: last.Index}
	// "at" is the start of the latest known run. Each pass finds the first entry of a higher term.
	for at := floor; at.Term < last.Term; {
		var failure error
		next := sort.Search(int(last.Index-at.Index), func(i int) bool {
			got, err := term(at.Index + 1 + uint64(i))
			failure = errors.Join(failure, err)
			return got > at.Term
		})
		if failure != nil {
			return terms{}, failure
		}
		at.Index += 1 + uint64(next)
		if at.Index > last.Index {
			return terms{}, fmt.Errorf("%w: the log should end in term %d, but has no entry of that term", errState, last.Term)
		}
		got, err := term(at.Index)
		if err != nil {
			return terms{}, err
		}
		at.Term = got
		t.runs = append(t.runs, at)
	}
	return t, nil
}

func (t *terms) floor() entry.Position { return t.runs[0] }

func (t *terms) end() entry.Position {
	return entry.Position{Term: t.runs[len(t.runs)-1].Term, Index: t.last}
}

// at returns the term of the entry at an index.
//
// REQUIRES: floor <= index <= last.
func (t *terms) at(index uint64) uint64 {
	i := len(t.runs) - 1
	for t.runs[i].Index > index {
		i--
	}
	return t.runs[i].Term
}

// isKnownOfTerm reports whether the entry at an index has the given term. The terms below the floor are unknown, so
// the result is false there.
//
// REQUIRES: index <= last.
func (t *terms) isKnownOfTerm(index, term uint64) bool {
	return index >= t.floor().Index && t.at(index) == term
}

// contradicts reports whether the log has an entry of a different term at p's index. The terms below the floor are
// unknown, but none exceeds the floor's term. So for such an index, only a higher term is a contradiction.
//
// REQUIRES: p.Index <= last.
func (t *terms) contradicts(p entry.Position) bool {
	if floor := t.floor(); p.Index < floor.Index {
		return p.Term > floor.Term
	}
	return p.Term != t.at(p.Index)
}

// append adds the entry at p, replacing any entries from that index on.
//
// REQUIRES: floor < p.Index <= last+1.
func (t *terms) append(p entry.Position) {
	for len(t.runs) > 1 && t.runs[len(t.runs)-1].Index >= p.Index {
		t.runs = t.runs[:len(t.runs)-1]
	}
	if t.runs[len(t.runs)-1].Term != p.Term {
		t.runs = append(t.runs, p)
	}
	t.last = p.Index
}

// raise discards the terms below a new floor.
//
// REQUIRES: floor <= to.Index <= last.
func (t *terms) raise(to entry.Position) {
	i := len(t.runs) - 1
	for t.runs[i].Index > to.Index {
		i--
	}
	t.runs = t.runs[i:]
	t.runs[0].Index = to.Index
}
