package lifecycle

import (
	"errors"
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestReadinessSaysWhyClientsWait(t *testing.T) {
	s := New(t.Context())
	for _, step := range []struct {
		do         func()
		want       string
		hasStarted bool
	}{
		{func() {}, "the log is being applied", false},
		{s.SetReady, "<nil>", true},
		{func() { s.SetPaused(true) }, "until it has caught up", true},
		{s.SetStopping, "the broker stops", true},
		{func() { s.Fail(errors.New("fatal")) }, "the broker has failed", true},
		{s.SetReady, "the broker has failed", true},
	} {
		step.do()
		testsupport.ExpectText(t, "the readiness", fmt.Sprint(s.Readiness()), step.want)
		if err := s.Started(); (err == nil) != step.hasStarted {
			t.Errorf("at %q, Started returns %v", step.want, err)
		}
	}
}

func TestTheOwnerLearnsOnlyOfTheFirstEnd(t *testing.T) {
	first := errors.New("first")
	for _, isReady := range []bool{false, true} {
		s := New(t.Context())
		if isReady {
			s.SetReady()
		}
		s.Retire(first)
		if isHealthy := s.Failure() == nil; isHealthy != isReady {
			t.Errorf("a retired broker has the failure %v, want none only if it serves clients", s.Failure())
		}
		s.Fail(errors.New("second"))
		testsupport.ExpectError(t, "the owner's error", <-s.Failed(), first)
	}
}

func TestNothingIsSpawnedAfterTheStop(t *testing.T) {
	s := New(t.Context())
	s.Cancel()
	if s.Spawn(func() {}) {
		t.Error("Spawn has started a goroutine that Wait may miss")
	}
}
