package links

import (
	"log/slog"
	"strings"
	"testing"
)

func TestGuardReportsAPanicWithoutItsValue(t *testing.T) {
	var logged strings.Builder
	err := Guard(slog.New(slog.NewTextHandler(&logged, nil)), func() error { panic("s3cret") })
	if err == nil || strings.Contains(err.Error()+logged.String(), "s3cret") || !strings.Contains(logged.String(), "guard_test.go") {
		t.Errorf("Guard returned %v and logged %q, want an error and the stack, both without the value", err, logged.String())
	}
}
