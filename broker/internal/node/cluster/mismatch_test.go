package cluster

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

func TestCheckReleaseReportsAnUnsupportedPeer(t *testing.T) {
	const for010, for020 = "upgrade all brokers to 0.2.0 first", "upgrade all brokers to 0.3.0 first"
	for _, c := range []struct {
		name                string
		peerLevel, ownLevel uint64
		starting            bool
		logged, failure     string
	}{
		{name: "0.1.0 beside a serving broker", logged: for010},
		{name: "0.1.0 beside a starting broker", starting: true, failure: for010},
		{name: "0.2.0 beside a serving broker", peerLevel: 1, ownLevel: 1, logged: for020},
		{name: "0.2.0 beside a starting broker", peerLevel: 1, ownLevel: 1, starting: true, failure: for020},
		{name: "0.2.0 after the level has risen", peerLevel: 1, ownLevel: 3, starting: true, logged: for020},
		{name: "0.3.0", peerLevel: 3, ownLevel: 1, starting: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := startNetwork(t, "b1", "b2")["b1"]
			var log strings.Builder
			b.Logger = slog.New(slog.NewTextHandler(&log, nil))
			b.notReady = c.starting
			b.formatLevel = c.ownLevel
			for range 2 {
				b.checkRelease("b2", c.peerLevel, PhaseUnknown)
			}
			if (c.logged == "" && log.Len() > 0) || (c.logged != "" && strings.Count(log.String(), c.logged) != 1) {
				t.Errorf("the broker logged %q, want %q once and nothing else", &log, c.logged)
			}
			if (b.failure == nil) != (c.failure == "") || !strings.Contains(fmt.Sprint(b.failure), c.failure) {
				t.Errorf("the broker failed with %v, want %q", b.failure, c.failure)
			}
		})
	}
}
