package grouping

import (
	"errors"
	"testing"
	"time"
)

func TestTheTimesOfThePassesDecideOnTheHandOver(t *testing.T) {
	for name, c := range map[string]struct {
		milliseconds []time.Duration // only the last pass must end the copying
		want         error
	}{
		"an empty queue":             {[]time.Duration{0}, nil},
		"a backlog that shrinks":     {[]time.Duration{60_000, 9000, 800, 51, 50}, nil},
		"slow progress":              {[]time.Duration{1000, 890, 800, 710, 630, 560, 40}, nil},
		"progress after vain passes": {[]time.Duration{1000, 1000, 1000, 1000, 500, 500, 500, 500, 10}, nil},
		"a slow network":             {[]time.Duration{200, 210, 190, 400, 300}, nil},
		"publishers that keep pace":  {[]time.Duration{1000, 950, 920, 910, 905}, errOutrun},
		"publishers that are faster": {[]time.Duration{100, 150, 200, 250, 301}, errOutrun},
	} {
		var p passes
		for i, took := range c.milliseconds {
			caughtUp, err := p.ended(took * time.Millisecond)
			isLast := i == len(c.milliseconds)-1
			if hasEnded := caughtUp || err != nil; hasEnded != isLast || (isLast && !errors.Is(err, c.want)) {
				t.Errorf("%s: pass %d returns %t and %v; want only the last one to end the copying, with %v", name, i, caughtUp, err, c.want)
			}
		}
	}
}
