package operations

import (
	"errors"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func TestQueueStateDependsOnLeaderAndMajority(t *testing.T) {
	three := []string{"b1", "b2", "b3"}
	for _, c := range []struct {
		what           string
		leader         string
		Layout, living []string
		want           string
	}{
		{"all brokers are up", "b2", three, three, "running"},
		{"the leader was just lost", "b2", three, []string{"b1", "b3"}, "down"},
		{"only one mirror is up", "b2", three, []string{"b1"}, "minority"},
		{"only the leader is up", "b1", three, []string{"b1"}, "minority"},
		{"no leader is known yet", "", three, three, "down"},
		{"an in-memory queue whose broker is down", "b2", []string{"b2"}, []string{"b1", "b3"}, "down"},
		{"a standalone broker", "b1", []string{"b1"}, []string{"b1"}, "running"},
	} {
		if got := stateOf(c.leader, c.Layout, c.living); got != c.want {
			t.Errorf("%s: the state is %s, want %s", c.what, got, c.want)
		}
	}
}

func TestLagIsNeverBelowZero(t *testing.T) {
	if lag(5, 8) != 3 || lag(8, 5) != 0 || lag(5, 5) != 0 {
		t.Error("want lag(5, 8) = 3, and lag(8, 5) = lag(5, 5) = 0")
	}
}

// Regression test: a PUT of a permission for an unknown user returned 201 if the leader died before
// reporting the result.
func TestLostResultIsDerivedFromState(t *testing.T) {
	state := topology.New()
	ops := topology.AppendPutPermission(topology.AppendPutUser(nil, topology.User{Name: "u"}), topology.Permission{User: "u", Vhost: "/"})
	batch := topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, 1, ops)
	if err := state.Apply(1, batch, new(topology.Effects)); err != nil {
		t.Fatal(err)
	}
	s := New(Config{Life: lifecycle.New(t.Context())})
	s.Life.SetReady()
	s.Open(Components{Metadata: metadata.New(metadata.Config{}, state)})
	for _, c := range []struct {
		name  string
		found func(*topology.State) topology.OpResult
		want  error
	}{
		{"a permission", foundPermission("u", "/"), nil},
		{"an unknown user's permission", foundPermission("nobody", "/"), apitypes.ErrNotFound},
		{"a permission in an unknown vhost", foundPermission("u", "nowhere"), apitypes.ErrNotFound},
		{"a deleted user", foundDeleted("nobody"), nil},
		{"deleting the last administrator", foundDeleted("guest"), apitypes.ErrRefused},
		{"a changed user", foundUser(&topology.User{Name: "u"}), nil},
		{"demoting the last administrator", foundUser(&topology.User{Name: "guest"}), apitypes.ErrRefused},
		{"no function to derive the result", nil, nil},
	} {
		if err := s.failure(nil, c.found); !errors.Is(err, c.want) || c.want == nil && err != nil {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}
