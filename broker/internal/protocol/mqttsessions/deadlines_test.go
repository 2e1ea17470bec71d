package mqttsessions

import (
	"math"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
)

func TestASessionAndItsWillCountFromTheDisconnect(t *testing.T) {
	const now = 100_000
	for name, c := range map[string]struct {
		left          int64
		delay, expiry uint32
		will, end     int64
	}{
		"a client that has left":         {90_000, 5, 60, 95_000, 150_000},
		"a connected client":             {0, 5, 60, 105_000, 160_000},
		"a clock that is ahead":          {900_000, 5, 60, 105_000, 160_000},
		"a will after the session's end": {90_000, 70, 60, 150_000, 150_000},
		"a session without an end":       {90_000, 0, math.MaxUint32, 90_000, math.MaxInt64},
	} {
		s := &mqttstate.Session{Holder: mqttstate.Holder{Left: c.left, Expiry: c.expiry}, WillDelay: c.delay}
		if will, end := WillTimeOf(s, now), EndOf(s, now); will != c.will || end != c.end {
			t.Errorf("%s: the will is due at %d and the end at %d, want %d and %d", name, will, end, c.will, c.end)
		}
	}
}
