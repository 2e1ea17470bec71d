package journal

import (
	"slices"
	"strings"
	"testing"
)

func TestFrequentChangesPushOutOnlyTheirOwnKind(t *testing.T) {
	var j Journal
	j.Add(Entry{Shelf: SettingsShelf, Name: "rare"}, 1)
	before := j.Clone()
	for range 2 * ShelfBytes / maxDetails {
		j.Add(Entry{Shelf: TemporaryShelf, Details: strings.Repeat("x", 2*maxDetails)}, 2)
	}
	size := 0
	for encoded := range j.Encoded {
		size += len(encoded)
	}
	entries := slices.Collect(j.After(0))
	if oldest := entries[len(entries)-1]; oldest.Name != "rare" || entries[0].ID != j.Last() || size > ShelfBytes+100 {
		t.Errorf("the journal has %d bytes, from %+v to entry %d; want one full shelf and the rare entry", size, oldest, entries[0].ID)
	}
	if kept := slices.Collect(before.After(0)); len(kept) != 1 {
		t.Errorf("the clone has %d entries, want 1", len(kept))
	}
}

func TestTheShelvesAreReadNewestFirst(t *testing.T) {
	var j Journal
	for _, shelf := range []Shelf{RemovalsShelf, SettingsShelf, RemovalsShelf, ActionsShelf} {
		j.Add(Entry{Shelf: shelf}, 1)
	}
	var ids []uint64
	for e := range j.After(1) {
		ids = append(ids, e.ID)
	}
	if want := []uint64{4, 3, 2}; !slices.Equal(ids, want) {
		t.Errorf("the entries after the first are %v, want %v", ids, want)
	}
}
