package cluster

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
)

func TestConfiguredAddressWinsUnlessOutdated(t *testing.T) {
	config := placement.LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2"}}
	m := placement.FoundingMembers(config, 0)
	for _, address := range []string{"old", "new"} {
		for _, b := range m.Brokers {
			m, _ = placement.WithAddress(m, b.RaftID(), address)
		}
	}
	if again, err := placement.WithAddress(m, m.Brokers[0].RaftID(), "new"); again != nil || err != nil {
		t.Errorf("announcing the same address again returned %+v, %v, want no change", again, err)
	}
	for _, c := range []struct{ what, own, given, want string }{
		{"no addresses are configured", "", "", "new"},
		{"b2's configured address is outdated", "new", "old", "new"},
		{"b2's configured address is a tunnel", "new", "tunnel", "tunnel"},
		{"both brokers are back at their old addresses", "old", "old", "old"},
	} {
		b1, err := New(Config{
			Runtime: base.Runtime{Context: t.Context()}, Layout: placement.NewLayout(config, m, 1), Data: datadir.Directory{Files: files.OS, Path: t.TempDir()}, Given: map[string]string{"b1": c.own, "b2": c.given},
		})
		if err != nil {
			t.Fatal(err)
		}
		if got := b1.Roster.Address("b2"); got != c.want {
			t.Errorf("%s: b2 is at %q, want %q", c.what, got, c.want)
		}
	}
}

// In this scenario, b2 runs release 0.2.0 with --cluster b2=0.0.0.0:6222, and has just become the
// topology's leader.
func TestABrokerFollowsOnlyAnnouncedAddresses(t *testing.T) {
	config := placement.LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2"}}
	m := placement.FoundingMembers(config, 0).NextVersion()
	m.Member(2).Backbone = "0.0.0.0:6222"
	b1, err := New(Config{
		Runtime: base.Runtime{Context: t.Context()}, Layout: placement.NewLayout(config, m, 1), Data: datadir.Directory{Files: files.OS, Path: t.TempDir()},
		BackboneSettings: backbone.Config{Peers: map[string]string{"b2": "b2.example:6222"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := b1.Roster.Address("b2"); got != "b2.example:6222" {
		t.Errorf("b2 is at %q, want the address from b1's startup configuration", got)
	}
}
