package slots

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAFullDoorOpensWhenAPlaceIsLeftOrExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		door, began := NewDoor(), time.Now()
		var first Place
		for range cap(door.places) {
			first = door.Enter()
		}
		first.Leave()
		first.Leave() // This must not free another's place.
		second := door.Enter()
		if waited := time.Since(began); waited != 0 {
			t.Errorf("waited %v for a place that was left, want no wait", waited)
		}
		last := door.Enter()
		if waited := time.Since(began); waited != placeTime {
			t.Errorf("waited %v at a full door, want %v", waited, placeTime)
		}
		synctest.Wait()
		second.Leave()
		if len(door.places) != 1 {
			t.Errorf("%d places are taken after an expired one was left, want 1", len(door.places))
		}
		last.Leave()
	})
}
