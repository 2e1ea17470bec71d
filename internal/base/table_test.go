package base

import (
	"slices"
	"testing"
)

func TestATableCanBeChangedDuringIteration(t *testing.T) {
	var none *Table[int, string]
	if none.Get(1) != "" || len(none.Keys()) > 0 {
		t.Error("a nil table should be empty")
	}
	table := new(Table[int, string])
	for _, key := range []int{3, 1, 2} {
		table.Put(key, "old")
	}
	var seen []int
	for key, value := range table.All() {
		if value != "old" {
			t.Errorf("key %d has value %q, want the old value from the snapshot", key, value)
		}
		seen = append(seen, key)
		table.Put(3, "new")
		table.Delete(key)
		table.Put(key+10, "new")
	}
	if !slices.Equal(seen, []int{1, 2, 3}) || !slices.Equal(table.Keys(), []int{11, 12, 13}) || table.Get(3) != "" || table.Get(13) != "new" {
		t.Errorf("iterated over %v, and the keys are now %v; want [1 2 3] and [11 12 13]", seen, table.Keys())
	}
}
