package deadletter

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestRangesAreCutAtANumberOfIDs(t *testing.T) {
	ranges := []entry.Range{{First: 3, Last: 5}, {First: 9, Last: 9}, {First: 20, Last: 29}}
	for _, test := range []struct {
		n          uint64
		head, rest string
	}{
		{1, "[{3 3}]", "[{4 5} {9 9} {20 29}]"},
		{3, "[{3 5}]", "[{9 9} {20 29}]"},
		{4, "[{3 5} {9 9}]", "[{20 29}]"},
		{6, "[{3 5} {9 9} {20 21}]", "[{22 29}]"},
		{14, "[{3 5} {9 9} {20 29}]", "[]"},
		{100, "[{3 5} {9 9} {20 29}]", "[]"},
	} {
		head, rest := cutRanges(ranges, test.n)
		if fmt.Sprint(head) != test.head || fmt.Sprint(rest) != test.rest {
			t.Errorf("cutRanges after %d ids = %v and %v, want %s and %s", test.n, head, rest, test.head, test.rest)
		}
	}
}

// When a message is blocked, the remaining messages must follow it in the order in which they died.
// That order differs from the order of ids if a message of lower priority died first.
func TestRangesFromKeepsOrderOfDeath(t *testing.T) {
	ranges := []entry.Range{{First: 20, Last: 29}, {First: 3, Last: 5}, {First: 9, Last: 9}}
	for id, want := range map[entry.MessageID]string{
		20: "[{20 29} {3 5} {9 9}]", 25: "[{25 29} {3 5} {9 9}]", 3: "[{3 5} {9 9}]", 5: "[{5 5} {9 9}]", 9: "[{9 9}]",
	} {
		if got := fmt.Sprint(rangesFrom(ranges, id)); got != want {
			t.Errorf("rangesFrom(%d) = %s, want %s", id, got, want)
		}
	}
}
