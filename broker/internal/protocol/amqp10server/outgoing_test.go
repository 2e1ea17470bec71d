package amqp10server

import (
	"math"
	"slices"
	"testing"
)

func TestDeliveriesAreSettledOnceInAnyOrder(t *testing.T) {
	var u unsettled
	const start = math.MaxUint32 - 3 // The ids wrap around.
	id := func(n int) uint32 { return uint32(n) + start }
	expect := func(first, last int, want ...uint64) {
		t.Helper()
		var got []uint64
		for _, d := range u.take(id(first), id(last)) {
			got = append(got, d.tag)
		}
		if !slices.Equal(got, want) {
			t.Errorf("settling %d to %d gives the tags %v, want %v", first, last, got, want)
		}
	}
	for _, n := range []int{0, 1, 2, 3, 4, 6, 7, 8} {
		u.add(delivered{id(n), &link{}, uint64(n)})
	}
	expect(-9, -1)
	expect(3, 6, 3, 4, 6)
	expect(4, 5)
	expect(8, 100, 8)
	expect(1, 1, 1)
	u.add(delivered{id(0), &link{}, 9}) // This id has come round again.
	expect(-1, 0, 9)
	expect(-5, 20, 2, 7)
	if len(u.list) > 0 {
		t.Errorf("%d entries are left, want none", len(u.list))
	}
}
