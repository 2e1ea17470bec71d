package link

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	_ "github.com/mirrormq/mirrormq/internal/testsupport/isolate"
)

func newLoggedAttempt() (*Attempt, *bytes.Buffer) {
	logged := new(bytes.Buffer)
	return NewAttempt(&Spec{}, &Config{Logger: slog.New(slog.NewTextHandler(logged, nil))}, topology.Fence{}, apitypes.Link{Passed: 5}), logged
}

func TestAPanicEndsOnlyItsAttemptAndShowsNoValue(t *testing.T) {
	a, logged := newLoggedAttempt()
	otherHasEnded := false
	err := a.Together(t.Context(), func(context.Context) error { panic("secret") }, func(ctx context.Context) error {
		<-ctx.Done()
		otherHasEnded = true
		return nil
	})
	if err == nil || !otherHasEnded || strings.Contains(err.Error()+logged.String(), "secret") {
		t.Errorf("the error is %v, and the other part has ended: %v; want both, without the panic's value", err, otherHasEnded)
	}
}

func TestARunningLinkLogsEachReasonToWaitOnce(t *testing.T) {
	a, logged := newLoggedAttempt()
	a.Waiting("before it runs")
	a.Running(false)
	for _, reason := range []string{"blocked", "blocked", "", "blocked", ""} {
		a.Waiting(reason)
	}
	if s := a.Status(); s.Reason != "" || s.LastError != "blocked" || strings.Count(logged.String(), "\n") != 1 {
		t.Errorf("the status is %+v, want only the last error, and one line in this log:\n%s", s, logged)
	}
}

func TestAPartsMessagesCountForItsLink(t *testing.T) {
	a, _ := newLoggedAttempt()
	part := a.Part("/", "q")
	part.Passed(2)
	if own, all := part.Status().Passed, a.Status().Passed; own != 2 || all != 7 {
		t.Errorf("the part has passed %d messages and the link %d, want 2 and 7", own, all)
	}
}
