package cluster

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

func TestCheckReleaseReportsAnUnsupportedPeer(t *testing.T) {
	const want = "upgrade all brokers to 0.2.0 first"
	b := startNetwork(t, "b1", "b2", "b3")["b1"]
	var log strings.Builder
	b.Logger = slog.New(slog.NewTextHandler(&log, nil))
	for range 2 {
		b.checkRelease("b2", 0, PhaseUnknown)
	}
	if strings.Count(log.String(), want) != 1 || b.failure != nil {
		t.Errorf("a serving broker logged %q and failed with %v, want one line and no failure", &log, b.failure)
	}
	b.notReady = true
	b.checkRelease("b3", 1, PhaseUnknown)
	if b.failure != nil {
		t.Errorf("with a peer of release 0.2.0, a starting broker failed with %v, want it to start", b.failure)
	}
	b.checkRelease("b3", 0, PhaseUnknown)
	if !strings.Contains(fmt.Sprint(b.failure), want) {
		t.Errorf("with a peer of release 0.1.0, a starting broker failed with %v, want %q", b.failure, want)
	}
}
