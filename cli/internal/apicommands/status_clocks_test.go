package apicommands

import (
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestStatusNamesAWrongClock(t *testing.T) {
	v := &apitypes.Cluster{Name: "b1", Brokers: []apitypes.Broker{{Name: "b1", Running: true}, {Name: "b2", Running: true, ClockAhead: -300_000}}}
	var out strings.Builder
	err := printCluster(&out, v, nil, time.Now(), 0)
	if err != nil || strings.Count(out.String(), "NTP") != 1 || !strings.Contains(out.String(), "b2 is 5m0s behind the others") {
		t.Errorf("got %q and the error %v, want one line about the clock of b2", out.String(), err)
	}
}
