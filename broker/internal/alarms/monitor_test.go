package alarms

import "testing"

func TestGarbageRaisesNoMemoryAlarm(t *testing.T) {
	const limit = 100
	used, live, collections := int64(0), int64(0), 0
	var p garbageCheck
	look := func() int64 {
		return p.used(limit, func() int64 { return used }, func() { collections++; used = live })
	}
	used, live = 100, 20
	if got := look(); got != 100 || collections != 0 {
		t.Errorf("at the limit: used = %d after %d collections, want 100 after 0", got, collections)
	}
	used = 150
	if got := look(); got != 20 || collections != 1 {
		t.Errorf("with garbage above the limit: used = %d after %d collections, want 20 after 1", got, collections)
	}
	// Memory that is still in use raises an alarm, which clears soon after the memory is released.
	// During the alarm, garbage collections are rare.
	look()
	used, live = 150, 150
	for range 2 * collectEvery {
		if got := look(); got != 150 {
			t.Errorf("with live memory above the limit: used = %d, want 150", got)
		}
	}
	if collections != 3 {
		t.Errorf("%d collections in %d checks, want 2", collections-1, 2*collectEvery)
	}
	live = 20
	for range collectEvery {
		look()
	}
	if used != 20 {
		t.Errorf("one second after the memory was released: used = %d, want 20", used)
	}
}
