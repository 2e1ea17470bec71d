package datadir

import (
	"log/slog"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/replicate"
)

func TestTheMembersAreKeptForTheNextStart(t *testing.T) {
	data, config := Directory{Files: files.OS, Path: t.TempDir()}, placement.LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3"}, Groups: 2}
	logger := slog.New(slog.DiscardHandler)
	layout, err := OpenLayout(data, config, 5, -1, logger)
	if err != nil {
		t.Fatal(err)
	}
	keeper := NewMembersKeeper(data, layout)
	told := placement.Announced{Backbones: map[string]string{"b1": "at b1", "b2": "at b2", "b3": "at b3"}}
	first := layout.Align(nil, replicate.Members{}, told)
	later := *placement.WithGroups(first, 4, func(uint64) bool { return true })
	later.Version = 3
	for _, m := range []*memberlist.Members{first, &later, first} {
		if err := keeper.Keep(m); err != nil {
			t.Fatal(err)
		}
	}
	again, err := OpenLayout(data, placement.LayoutConfig{Self: "b1", Cluster: config.Cluster}, 5, 0, logger)
	if err != nil || !reflect.DeepEqual(again.Members(), &later) {
		t.Errorf("the reopened layout is %+v, %v; want the latest members", again, err)
	}
	for _, c := range []struct {
		what        string
		asked, want string // broker names, separated by spaces
		warned      bool
	}{
		{"unchanged list of brokers", "b1 b2 b3", "b1 b2 b3", false},
		{"a broker is missing", "b1 b3", "b1 b2 b3", true},
		{"a broker is new", "b1 b2 b4", "b1 b2 b3", true},
		{"another cluster", "b1 c2 c3", "b1 c2 c3", false}, // OpenLayout refuses it.
		{"one of several founders", "b1", "b1", false},     // OpenLayout refuses it.
		{"a standalone broker", "", "", false},
	} {
		asked := make(map[string]string)
		for _, name := range strings.Fields(c.asked) {
			asked[name] = "asked " + name
		}
		var logs strings.Builder
		got, err := Peers(data, "b1", asked, false, slog.New(slog.NewTextHandler(&logs, nil)))
		if names := strings.Join(slices.Sorted(maps.Keys(got)), " "); err != nil || names != c.want || logs.Len() > 0 != c.warned {
			t.Errorf("%s: Peers = %q, %v and logged %q; want %q with warning = %v", c.what, names, err, logs.String(), c.want, c.warned)
		}
		for name, address := range got {
			if _, given := asked[name]; given != (address == "asked "+name) || (!given && address != "at "+name) {
				t.Errorf("%s: %s has the address %q, want the address passed to Peers, or the stored address if none was passed", c.what, name, address)
			}
		}
	}
	// A new name must be refused. Otherwise the broker would join again, and bring along the votes that
	// it cast under its old name.
	if _, err := Peers(data, "of-another-host", nil, true, logger); err == nil || !strings.Contains(err.Error(), "--name") {
		t.Errorf("with another name Peers returned %v, want an error that mentions --name", err)
	}
	if err := os.WriteFile(data.pathOf(stateFile), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenLayout(data, config, 5, 0, logger); err == nil || !strings.Contains(err.Error(), stateFile) {
		t.Errorf("OpenLayout returned %v, want an error that names the damaged file", err)
	}
}

func TestASingleFounderStartsWithItsFlagsAfterAnotherBrokerHasJoined(t *testing.T) {
	for _, state := range []memberlist.MemberState{memberlist.Standby, memberlist.Active} {
		data, logger := Directory{Files: files.OS, Path: t.TempDir()}, slog.New(slog.DiscardHandler)
		layout, err := OpenLayout(data, placement.LayoutConfig{Self: "b1", Cluster: []string{"b1"}, Groups: 2}, 5, -1, logger)
		testsupport.Must(t, err)
		members := layout.Align(nil, replicate.Members{}, placement.Announced{Backbones: map[string]string{"b1": "at b1"}}).NextVersion()
		joiner := memberlist.Member{Name: "s1", Number: members.Next, RaftIDs: []uint64{77}, Backbone: "at s1", State: state}
		members.Brokers, members.Next = append(members.Brokers, joiner), members.Next+1
		testsupport.Must(t, NewMembersKeeper(data, layout).Keep(members))

		got, err := Peers(data, "b1", map[string]string{"b1": "at b1"}, false, logger)
		if want := map[string]string{"b1": "at b1", "s1": "at s1"}; err != nil || !maps.Equal(got, want) {
			t.Errorf("with a broker in the state %v, Peers returned %v, %v; want %v", state, got, err, want)
		}
	}
}
