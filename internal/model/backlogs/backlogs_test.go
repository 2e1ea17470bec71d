package backlogs

import (
	"context"
	"testing"
)

func TestTheFurthestBehindEndUntilTheMemorySuffices(t *testing.T) {
	const mib, watermark = 1 << 20, 160 // Memory is short above 140 MiB, and the allowance is 10 MiB.
	type subscriber struct{ bytes, frees int64 }
	for name, c := range map[string]struct {
		used, leaving int64
		subscribers   []subscriber // named a, b, c…
		ended         string
		wantLeaving   int64
	}{
		"enough memory":             {140, 0, []subscriber{{100, 100}}, "", 0},
		"one end suffices":          {150, 0, []subscriber{{20, 20}, {60, 60}, {30, 30}}, "b", 60},
		"several ends":              {160, 0, []subscriber{{12, 12}, {14, 14}, {13, 13}}, "bc", 27},
		"shared bodies":             {150, 0, []subscriber{{5, 5}, {70, 70}, {70, 0}, {71, 1}}, "dcb", 71},
		"others have filled it":     {200, 0, []subscriber{{9, 9}, {9, 0}, {9, 0}}, "", 0},
		"the allowance stays":       {200, 0, []subscriber{{4, 4}, {5, 5}, {20, 20}}, "c", 20},
		"an earlier end is pending": {170, 40, []subscriber{{30, 30}}, "", 40},
		"the alarm is not put off":  {300, 200, nil, "", 80},
	} {
		var g Guard
		ended := ""
		g.Add(func(context.Context) Survey { return Survey{Leaving: c.leaving * mib} })
		for i, s := range c.subscribers {
			end := func() bool {
				ended += string(rune('a' + i))
				return false
			}
			g.Add(func(context.Context) Survey { return Survey{Backlogs: []Backlog{{s.bytes * mib, s.frees * mib, end}}} })
		}
		measure := func() int64 { return (c.used + 50) * mib } // The garbage must end nobody.
		leaving := g.Relieve(watermark*mib, measure, func() int64 { return c.used * mib })
		if ended != c.ended || leaving != c.wantLeaving*mib {
			t.Errorf("%s: %q have ended and %d MiB are leaving, want %q and %d", name, ended, leaving/mib, c.ended, c.wantLeaving)
		}
	}
}
