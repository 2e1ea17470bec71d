package capture

import (
	"slices"
	"testing"
)

func TestAHoldKeepsOnlyTheEntriesThatItsReaderStillNeeds(t *testing.T) {
	s, owner := NewSet(nil), new(Capture)
	expect := func(when string, released []uint64, want ...uint64) {
		t.Helper()
		if !slices.Equal(released, want) {
			t.Errorf("%s, the entries %v are released, want %v", when, released, want)
		}
	}
	if !s.rest.begin(owner) || s.rest.begin(new(Capture)) {
		t.Fatal("want the first capture to begin, and the second to be refused")
	}
	s.rest.limit(owner, 2*HoldChunk)
	expect("before the first read", s.Releasable([]uint64{1, HoldChunk, 3 * HoldChunk}), 3*HoldChunk)
	expect("after the first chunk", s.rest.advance(owner, HoldChunk+1), 1)
	expect("at the end of another capture", s.rest.end(new(Capture)))
	expect("at the end", s.rest.end(owner), HoldChunk)
}
