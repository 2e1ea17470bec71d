package leaders

import (
	"slices"
	"testing"
)

func TestNeededOfReturnsEssentialVoters(t *testing.T) {
	for _, c := range []struct {
		what             string
		voters, upToDate []uint64
		needed           []uint64
	}{
		{"all voters are up to date", []uint64{1, 2, 3}, []uint64{1, 2, 3}, []uint64{1}},
		{"one of three voters is down", []uint64{1, 2, 3}, []uint64{1, 3}, []uint64{1, 3}},
		{"two voters", []uint64{1, 2}, []uint64{1, 2}, []uint64{1, 2}},
		{"four voters", []uint64{1, 2, 3, 4}, []uint64{1, 2, 3, 4}, []uint64{1}},
		{"one of four voters is down", []uint64{1, 2, 3, 4}, []uint64{1, 2, 3}, []uint64{1, 2, 3}},
		{"the leader is the only voter", []uint64{1}, []uint64{1}, []uint64{1}},
		{"no majority", []uint64{1, 2, 3}, []uint64{1}, []uint64{1, 2, 3}},
	} {
		if got := neededOf(1, c.voters, c.upToDate); !slices.Equal(got, c.needed) {
			t.Errorf("%s: neededOf = %v, want %v", c.what, got, c.needed)
		}
	}
}
