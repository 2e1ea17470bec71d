package cluster

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

func TestCheckReleaseReportsAnUnsupportedPeer(t *testing.T) {
	const advice = "upgrade all brokers to each release up to 0.7.0 first"
	for _, c := range []struct {
		name                string
		peerLevel, ownLevel uint64
		logged, failure     string
	}{
		{name: "0.1.0", failure: "b2 runs release 0.1.0"},
		{name: "0.3.0", peerLevel: 3, ownLevel: 1, failure: advice},
		{name: "0.6.0", peerLevel: 6, ownLevel: 6, failure: "b2 runs release 0.6.0"},
		{name: "0.6.0 after the level has risen", peerLevel: 6, ownLevel: 7, logged: "release=0.6.0"},
		{name: "0.7.0 in a cluster below its level", peerLevel: 7, ownLevel: 6},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := startNetwork(t, "b1", "b2")["b1"]
			var log strings.Builder
			*b.Logger = *slog.New(slog.NewTextHandler(&log, nil))
			b.formatLevel = c.ownLevel
			for range 2 {
				b.Compatibility.checkRelease("b2", c.peerLevel)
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
