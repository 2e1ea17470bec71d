package chunks

import (
	"slices"
	"testing"
)

func TestARunFromAnOffsetKeepsItsValuesAndItsTail(t *testing.T) {
	var b Builder
	b.AddAndKeep(Entry{0, 0, 0, 1, 'a'}, Value("red"), 16)
	b.AddAndKeep(Entry{0x80, 0, 2, 0, 0, 0, 8, 0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 0, 0}, Value("red"), 16)
	b.AddAndKeep(Entry{0, 0, 0, 1, 'd'}, Value("blue"), 16)
	whole := Run{Place: Place{Position: 100}, Data: slices.Concat(b.Seal(10, 5), Lost(14, 3, 5))}
	_, tail := whole.Tail()
	for offset, want := range map[uint64]struct {
		first uint64
		value string
	}{0: {10, "red"}, 11: {11, "red"}, 12: {11, "red"}, 13: {13, "blue"}} {
		run := whole.From(offset)
		c, _, err := Cut(run.Data)
		if err != nil {
			t.Fatal(err)
		}
		values, filter := c.Values(), Filter{Values: []string{"blue"}}
		if _, at := run.Tail(); at != tail || c.First() != want.first || c.Next() != 14 || string(values.Next()) != want.value || !filter.MayMatch(c) {
			t.Errorf("from %d: got the chunk %x before %v, want %v before %v", offset, c, at, want, tail)
		}
	}
	if got := (Run{Data: Lost(14, 3, 5)}).From(16).Data; !slices.Equal(got, Lost(16, 1, 5)) {
		t.Errorf("got %x, want one lost message", got)
	}
}
