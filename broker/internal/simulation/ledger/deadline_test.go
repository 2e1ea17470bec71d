package ledger

import (
	"slices"
	"testing"
	"time"
)

func TestADeadlineMustEndButNotEarly(t *testing.T) {
	var now time.Duration
	var complaints []string
	l := New(Config{
		Now: func() time.Duration { return now }, Tell: func(string, ...any) {},
		Broken: func(_, complaint string) { complaints = append(complaints, complaint) },
	})
	early, punctual := l.NewDeadline("early", time.Hour), l.NewDeadline("punctual", time.Minute)
	punctual.Promised()
	l.NewDeadline("late", time.Minute).Promised()
	l.NewDeadline("distant", time.Hour).Promised()
	l.NewDeadline("unconfirmed", time.Minute)

	now = time.Minute
	early.Ended()
	punctual.Ended()
	if want := []string{"early has ended 59m0s early"}; !slices.Equal(complaints, want) {
		t.Errorf("the ledger complains %q, want %q", complaints, want)
	}
	if got := l.Awaited(0); !slices.Equal(got, []string{"late"}) {
		t.Errorf("the ledger waits for %q, want only the late deadline", got)
	}
}
