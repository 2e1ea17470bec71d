package client

import (
	"cmp"
	"slices"
)

// runs is a set of delivery tags, stored as ascending ranges of consecutive tags ("runs"). Its size
// depends on the number of gaps, not on the number of tags. The zero value is empty.
type runs []run

type run struct{ first, last uint64 }

// add inserts a tag that is not in the set. O(runs).
func (r *runs) add(tag uint64) {
	i, _ := slices.BinarySearchFunc(*r, tag, func(run run, tag uint64) int { return cmp.Compare(run.first, tag) })
	list := *r
	after := i < len(list) && list[i].first == tag+1
	switch before := i > 0 && list[i-1].last+1 == tag; {
	case before && after:
		list[i-1].last = list[i].last
		*r = slices.Delete(list, i, i+1)
	case before:
		list[i-1].last = tag
	case after:
		list[i].first = tag
	default:
		*r = slices.Insert(list, i, run{tag, tag})
	}
}

// has reports whether a tag is in the set. O(log runs).
func (r runs) has(tag uint64) bool {
	i, _ := slices.BinarySearchFunc(r, tag, func(run run, tag uint64) int { return cmp.Compare(run.last, tag) })
	return i < len(r) && r[i].first <= tag
}

// cut removes the first run if that run begins with the given tag, and returns the run's last tag.
// O(runs).
func (r *runs) cut(first uint64) (last uint64, ok bool) {
	if len(*r) == 0 || (*r)[0].first != first {
		return 0, false
	}
	last = (*r)[0].last
	*r = slices.Delete(*r, 0, 1)
	return last, true
}
