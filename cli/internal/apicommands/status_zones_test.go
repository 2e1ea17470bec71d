package apicommands

import (
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestStatusNamesZonesAndTheGroupsThatTheirLossWouldStop(t *testing.T) {
	v := &apitypes.Cluster{Brokers: []apitypes.Broker{{Name: "b1"}, {Name: "b2"}, {Name: "b3"}}}
	printed := func() string {
		var out strings.Builder
		if err := printCluster(&out, v, nil, time.Now(), 0); err != nil {
			t.Fatal(err)
		}
		return out.String()
	}
	if got := printed(); strings.Contains(got, "Zones") {
		t.Errorf("status printed\n%s\nwant no line on zones", got)
	}
	v.Brokers[0].Zone, v.Brokers[1].Zone = "a", "a"
	v.ZoneRisks = []apitypes.ZoneRisk{{Zone: "a", Groups: []uint32{0, 2}}}
	want := "Zones        NO ZONE (b3), a (b1 b2)\n             Losing zone a would stop groups 0 (the topology), 2\n"
	if got := printed(); !strings.Contains(got, want) {
		t.Errorf("status printed\n%s\nwant it to contain\n%s", got, want)
	}
}
