package pumps

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
)

func TestGuardReportsAPanicWithoutItsValue(t *testing.T) {
	var logged strings.Builder
	err := link.Guard(slog.New(slog.NewTextHandler(&logged, nil)), func() error { panic("s3cret") })
	if err == nil || strings.Contains(err.Error()+logged.String(), "s3cret") || !strings.Contains(logged.String(), "guard_test.go") {
		t.Errorf("Guard returned %v and logged %q, want an error and the stack, both without the value", err, logged.String())
	}
}

func TestAPanicOnAGoroutineOfAnAttemptBecomesAnError(t *testing.T) {
	a := &link.Attempt{Config: &link.Config{Logger: slog.New(slog.DiscardHandler)}}
	err := a.Together(t.Context(),
		func(context.Context) error { panic("bug") },
		func(ctx context.Context) error { <-ctx.Done(); return nil })
	if err == nil || !strings.Contains(err.Error(), "internal error") {
		t.Errorf("together returned %v, want an internal error", err)
	}
	if m := guardMessage(a, 7, func() *message { panic("bug") }); m.tag != 7 || m.dropped || !strings.Contains(m.unfit, "internal error") {
		t.Errorf("got the message %+v, want one with the tag 7 that stays at its source", m)
	}
	if _, err := new(headerWrapper).Read(make([]byte, 1)); err == nil {
		t.Error("a reader without a socket has read a frame, want an internal error")
	}
}
