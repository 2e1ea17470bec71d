package httpserver

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"slices"
	"testing"
)

func TestAPageIsFoundWithoutSortingAllItems(t *testing.T) {
	const items, size = 10_000, 300
	random, comparisons, pages := rand.New(rand.NewPCG(1, 2)), 0, 0
	for _, reverse := range []bool{false, true} {
		var all []int
		for number := 1; (number-1)*size < items; number++ {
			w := httptest.NewRecorder()
			r := httptest.NewRequest("GET", fmt.Sprintf("/?page=%d&page_size=%d&sort_reverse=%t", number, size, reverse), nil)
			compare := func(a, b int) int { comparisons++; return a - b }
			writeUnsorted(w, r, random.Perm(items), compare, func(*int) string { return "" }, func(n *int) int { return *n })
			var answer struct{ Items []int }
			if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil {
				t.Fatal(err)
			}
			all, pages = append(all, answer.Items...), pages+1
		}
		if reverse {
			slices.Reverse(all)
		}
		if !slices.IsSorted(all) || len(slices.Compact(all)) != items {
			t.Errorf("sort_reverse=%t: the pages are wrong, want each item exactly once and in order", reverse)
		}
	}
	if each := comparisons / pages / items; each > 5 {
		t.Errorf("finding a page takes %d comparisons per item, want at most 5", each)
	}
}
