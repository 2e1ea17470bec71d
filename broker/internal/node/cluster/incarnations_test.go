package cluster

import (
	"log/slog"
	"strings"
	"testing"
)

// Brokers tell each other the incarnations (ids of data directories) that they know, because a broker
// may lose its data before some other broker first connects to it.
func TestBrokersShareKnownIncarnations(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3")
	b1, b2, b3 := n["b1"], n["b2"], n["b3"].Layout.Incarnation()
	b2.meet("b3", "b1")
	if known := b1.Peers.KnownIncarnations()["b3"]; known != b3 {
		t.Errorf("b1 has the incarnation %x for b3, want %x", known, b3)
	}
	b1.Replacements.receiveIncarnation("b2", "b3", b3+1)
	if known := b1.Peers.KnownIncarnations()["b3"]; known != b3 {
		t.Errorf("b1 changed b3's known incarnation from %x to %x, want it unchanged", b3, known)
	}
}

// b1 first connects to a peer after the peer has lost its data, so b1 mistakes the peer for a new
// broker. When the peer comes back as a replacement, b1 must not trust the peer until the cluster
// has admitted that replacement.
func TestReplacementIsNotTrustedBeforeAdmission(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3")
	b1, b3 := n["b1"], n["b3"].Layout
	n["b1"].meet("b3")
	b1.PeerDown("b3")
	b1.PeerUp("b3", b3.ReplacementID())
	if b1.Peers.Trusted("b3") {
		t.Error("a replacement is trusted before it was admitted")
	}
}

// Regression: a broker that had lost its own data logged the advice to replace a peer, although that
// peer had been replaced long ago.
func TestDataLossIsLoggedOnlyForKnownPeers(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3")
	var errors strings.Builder
	for _, name := range []string{"b1", "b2"} {
		*n[name].Logger = *slog.New(slog.NewTextHandler(&errors, &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	n["b1"].PeerUp("b3", n["b3"].Layout.ReplacementID())
	if n["b1"].Peers.Trusted("b3") || errors.Len() > 0 {
		t.Errorf("Trusted(b3) = %v and the log has %q; want false and no errors", n["b1"].Peers.Trusted("b3"), &errors)
	}
	n["b2"].meet("b3")
	n["b2"].PeerDown("b3")
	n["b2"].PeerUp("b3", n["b3"].Layout.ReplacementID())
	if !strings.Contains(errors.String(), "mirrormq replace b3") || !strings.Contains(errors.String(), "mirrormq recover") {
		t.Errorf("the log has %q, want the advice to replace b3", &errors)
	}
}
