package standby

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestAFullStandbyCatchesUpOnlyIfThatEndsItsAlarm(t *testing.T) {
	const limit, free, own = 1000, 900, 5000
	for name, c := range map[string]struct {
		active backlog
		want   bool
	}{
		"the backlog is gone":                   {backlog{}, true},
		"a part that the standby has is left":   {backlog{Total: 4000}, true},
		"too little is gone":                    {backlog{Total: 4950}, false},
		"the rest is new, and doesn't fit":      {backlog{Total: 700, Newer: 700}, false},
		"the rest is new, and spares the floor": {backlog{Total: 600, Newer: 600}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newBroker(t, "s1", Record{})
			b.Disk = func() (int64, int64) { return free, limit }
			b.StreamBytes = func(context.Context, entry.GroupID) int64 { return own }
			b.others = func(context.Context, string, question) answer { return answer{Backlog: c.active} }
			if got := b.wouldEndAlarm(t.Context()); got != c.want {
				t.Errorf("%s, and the standby catches up: %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestACatchUpLeavesAFullStandbyRoomForItsPromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker(t, "s1", Record{})
		b.isRelieving.Store(true)
		for free, want := range map[int64]bool{251: true, 250: false} {
			b.Disk = func() (int64, int64) { return free, 1000 }
			if got := b.IsRelieving(); got != want {
				t.Errorf("with %d of 1000 bytes, the standby takes entries: %v, want %v", free, got, want)
			}
		}
	})
}
