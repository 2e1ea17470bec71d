package placement

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/replicate"
)

// That is the way to the messages which only such data has.
func TestDataThatARecoveryHasGivenUpCanBeginANewCluster(t *testing.T) {
	layout := NewLayout(LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3"}}, nil, 1)
	given := layout.Align(nil, replicate.Members{}, Announced{})
	given.Named("b1").Abandoned = layout.ID()
	layout.Update(given)
	next, err := layout.Survivor("127.0.0.1:6222")
	testsupport.Must(t, err)
	if !given.Named("b1").IsAbandoned() || next.Named("b1").IsAbandoned() {
		t.Errorf("b1 is %+v in its new cluster, want it given up only in the old one", next.Named("b1"))
	}
}
