package emit

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/base"
)

func TestAFullPublisherDropsAndReportsTheGap(t *testing.T) {
	var goroutines, dropped uint64
	spawn := func(func()) bool { // The test plays the goroutine.
		goroutines++
		return true
	}
	p := New(Config{Runtime: base.Runtime{Spawn: spawn}, MaxBytes: 2 * messageOverhead, OnDropped: func(n uint64) { dropped += n }})
	m, other := Message{To: Destination{Queue: "a"}}, Message{To: Destination{Queue: "b"}}
	for range 4 {
		p.Publish(m)
	}
	inFlight := p.next(nil)
	if p.Publish(m) || len(inFlight) != 2 || dropped != 3 || goroutines != 1 {
		t.Fatalf("got %d messages, %d drops and %d goroutines, want 2, 3 and 1", len(inFlight), dropped, goroutines)
	}
	if p.next(inFlight) != nil || p.mu.idle != nil || p.mu.bytes != 0 {
		t.Fatal("want an idle publisher to hold nothing")
	}
	p.Publish(other)
	p.Publish(m)
	for i, want := range []any{nil, int64(3)} {
		sent := Message{Properties: p.mu.waiting[i].storedProperties()}
		if got := sent.headers()[GapHeader]; got != want {
			t.Errorf("message %d reports the gap %v, want %v", i, got, want)
		}
	}
}
