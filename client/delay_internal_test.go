package client

import (
	"testing"
	"time"
)

// A delay is rounded up to seven significant bits. This limits the number of waiting rooms, which
// hold the delayed messages.
func TestDelaysAreRoundedUp(t *testing.T) {
	for _, c := range []struct{ delay, want time.Duration }{
		{time.Nanosecond, time.Millisecond},
		{time.Millisecond, time.Millisecond},
		{100 * time.Millisecond, 100 * time.Millisecond},
		{127 * time.Millisecond, 127 * time.Millisecond},
		{129 * time.Millisecond, 130 * time.Millisecond},
		{time.Second, 1000 * time.Millisecond},
		{1001 * time.Millisecond, 1008 * time.Millisecond},
		{1023 * time.Millisecond, 1024 * time.Millisecond},
	} {
		if got := roomOf("", c.delay).delay; got != c.want {
			t.Errorf("the delay %v is rounded to %v, want %v", c.delay, got, c.want)
		}
	}
	rooms := make(map[waitingRoom]bool)
	for delay := time.Duration(1); delay <= maxDelay; delay += delay/1000 + 1 {
		room := roomOf("x", delay)
		rooms[room] = true
		if late := room.delay - delay; late < 0 || late > max(delay/64, time.Millisecond) {
			t.Fatalf("the delay %v is rounded to %v, want it rounded up by at most 1/64 or 1 ms", delay, room.delay)
		}
	}
	if len(rooms) > 64*33 || roomOf("x", maxDelay).delay+roomSpare > (1<<32-1)*time.Millisecond {
		t.Errorf("there are %d rooms; want at most 64*33, and the room with the longest delay must expire within 2^32 ms", len(rooms))
	}
	if name := roomOf("", time.Minute).name() + " " + roomOf("x", time.Second).name(); name != "mirrormq.delayed.60416 mirrormq.delayed.1000.x" {
		t.Errorf("the rooms are named %s, want mirrormq.delayed.60416 mirrormq.delayed.1000.x", name)
	}
}
