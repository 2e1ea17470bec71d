package ledger

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// Three promised messages lack their stories. A fault meets only the last.
func TestAGapExplainsOnlyTheStoriesThatItCanHaveTaken(t *testing.T) {
	for name, c := range map[string]struct {
		gaps        []apitypes.TraceGap
		unexplained int
	}{
		"no gap":              {nil, 3},
		"one dropped step":    {[]apitypes.TraceGap{{Steps: 1}}, 2},
		"three dropped steps": {[]apitypes.TraceGap{{Steps: 1}, {Steps: 2}}, 0},
		"a restart":           {[]apitypes.TraceGap{{}}, 2},
		"both":                {[]apitypes.TraceGap{{}, {Steps: 2}}, 0},
	} {
		s := newScene()
		s.promised(s.toQueue)
		s.promised(s.toQueue)
		s.now += 2 * storeTime
		s.promised(s.toQueue)
		s.Fault(s.now)
		s.JudgeStories(nil, c.gaps)
		if len(s.complaints) != c.unexplained {
			t.Errorf("%s: the ledger complains %q, want %d complaints", name, s.complaints, c.unexplained)
		}
	}
}
