package policies

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestPolicyIndexSkipsUnrelatedPatterns(t *testing.T) {
	var set Set
	for i := range 1000 {
		testsupport.Must(t, set.Put(Policy{Name: fmt.Sprint(i), Pattern: fmt.Sprintf(`^team%d\.`, i), ApplyTo: "all"}))
	}
	tried := 0
	set.index.candidates("team77.team77.q", func(*policy) { tried++ })
	if tried != 1 {
		t.Errorf("the index returned %d candidate patterns, want 1", tried)
	}
}
