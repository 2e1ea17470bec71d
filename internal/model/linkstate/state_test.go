package linkstate

import (
	"errors"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestALateAssignmentChangesNothing(t *testing.T) {
	s, id := New(), LinkID{Kind: ShovelLink, Name: "s"}
	testsupport.Must(t, s.Assign(id, 0, Assignment{Broker: "a", Number: 5}))
	version := s.Version()
	err := s.Assign(id, 0, Assignment{Broker: "b", Number: 6})
	if !errors.Is(err, ErrOutdated) || s.Assignment(id).Broker != "a" || s.Version() != version {
		t.Errorf("got %v and %+v, want ErrOutdated and no change", err, s.Assignment(id))
	}
	testsupport.Must(t, s.Assign(id, 5, Assignment{}))
	if s.Len() != 0 || s.Version() == version {
		t.Error("want the assignment deleted, and a new version")
	}
}
