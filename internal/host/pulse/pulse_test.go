package pulse

import (
	"testing"
	"time"
)

const ms = time.Millisecond

func TestTimersFireAtMultiplesOfTheirInterval(t *testing.T) {
	for _, c := range []struct{ now, interval, want time.Duration }{
		{0, 50 * ms, 50 * ms},
		{20 * ms, 50 * ms, 30 * ms},
		{1020 * ms, 100 * ms, 80 * ms},
		{1020 * ms, 1000 * ms, 980 * ms},
		{1001 * ms, 50 * ms, 49 * ms}, // The timer fired a little late.
		{1049 * ms, 50 * ms, 51 * ms}, // The next multiple is too close to be worth a wake-up.
	} {
		if got := until(time.Unix(1000, 0).Add(c.now), c.interval); got != c.want {
			t.Errorf("until(%v, %v) = %v, want %v", c.now, c.interval, got, c.want)
		}
	}
}

func TestWithinAlignsNearbyDeadlines(t *testing.T) {
	for _, c := range []struct{ now, wait, want time.Duration }{
		{0, 5000 * ms, 5000 * ms},
		{1 * ms, 5000 * ms, 4999 * ms},
		{249 * ms, 5000 * ms, 4751 * ms},
		{100 * ms, 200 * ms, 150 * ms},
		{200 * ms, 200 * ms, 100 * ms}, // The result is never less than half of the wait.
	} {
		if got := within(time.Unix(1000, 0).Add(c.now), c.wait); got != c.want {
			t.Errorf("within(%v, %v) = %v, want %v", c.now, c.wait, got, c.want)
		}
	}
}

func TestATimerFiresAgainAfterNext(t *testing.T) {
	began := time.Now()
	timer := New(ms)
	defer timer.Stop()
	for range 3 {
		if at := <-timer.C; at.Before(began) {
			t.Fatalf("the timer fired at %v, want no earlier than %v", at, began)
		}
		timer.Next(ms)
	}
}
