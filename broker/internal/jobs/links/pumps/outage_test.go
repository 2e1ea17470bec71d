package pumps

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
)

// sizedSource is a source that only says whether the pump has stopped reading from it.
type sizedSource struct {
	Source
	full bool
}

func (s sizedSource) isFull() bool { return s.full }

func TestThePrefetchShrinksOnlyAfterAnAttemptThatStoppedReading(t *testing.T) {
	a := &link.Attempt{Fitting: new(int)}
	for _, c := range []struct {
		full       bool
		held, want int
	}{{true, 32, 16}, {true, 1, 1}, {false, 1, 1000}} {
		(&driver{attempt: a, from: sizedSource{full: c.full}, transfer: &transfer{intake: intake{unacked: c.held}}}).noteFit()
		if got := a.Fit(1000); got != c.want {
			t.Errorf("after %+v the prefetch is %d, want %d", c, got, c.want)
		}
	}
}
