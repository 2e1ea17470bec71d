package progress

import "testing"

func TestALineShowsAStepOnlyWhileItLasts(t *testing.T) {
	Step(t.Context(), nil)() // A context without a line is fine.
	ctx, line := With(t.Context())
	Task(ctx, "2 of 9")
	end := Step(ctx, func() string { return "measuring" })
	during := line.After("run")
	end()
	if after := line.After("run"); during != "run: 2 of 9: measuring" || after != "run: 2 of 9" {
		t.Errorf("got %q during the step and %q after it, want the step only in the first", during, after)
	}
}
