package budget

import (
	"testing"
	"testing/synctest"
)

func TestEachBudgetHasItsDocumentedShare(t *testing.T) {
	const watermark = 1 << 30
	divisors := map[string]int64{
		"input_buffers": 4, "incoming_messages": 8, "unfinished": 4, "outgoing_messages": 8, "read_ahead": 16, "output": 4, "consumers": 8, "routes": 4,
	}
	var table Table
	table.SetLimits(watermark / 4)
	for _, b := range table.Figures() {
		if b.Limit*divisors[b.Name] != watermark {
			t.Errorf("%s has %d bytes, want 1/%d of the watermark", b.Name, b.Limit, divisors[b.Name])
		}
		delete(divisors, b.Name)
	}
	if len(divisors) > 0 {
		t.Errorf("the table lacks %v", divisors)
	}
}

func TestCallbacksTakeTheRoomInTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, served := &Budget{Limit: 2}, ""
		for _, name := range []string{"a", "b", "c", "d", "e"} {
			b.AfterRoom(func() {
				served += name
				b.Add(1)
			})
			synctest.Wait()
		}
		for _, want := range []string{"ab", "abcd", "abcde"} {
			if served != want {
				t.Errorf("%q have got room, want %q", served, want)
			}
			b.Free(2)
			synctest.Wait()
		}
	})
}
