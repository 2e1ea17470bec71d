package apicommands

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestStatusNamesTheCommandThatUsesMoreBrokers(t *testing.T) {
	for _, c := range []struct {
		v       apitypes.Cluster
		brokers int
		want    string
	}{
		{apitypes.Cluster{}, 3, ""},
		{apitypes.Cluster{}, 5, "only 2 of 5 brokers can lead queues; to use all: mirrormq set groups 5"},
		{apitypes.Cluster{GroupsBy: "cluster"}, 5, ""},
		{apitypes.Cluster{QueuesToSpread: 4}, 3, "the groups are uneven; to move 4 queues to emptier ones: mirrormq move queues"},
		{apitypes.Cluster{QueuesToSpread: 4, Spreading: true}, 3, ""},
	} {
		c.v.Brokers = slices.Repeat([]apitypes.Broker{{State: "active", Running: true}}, c.brokers)
		c.v.Groups = []apitypes.ClusterGroup{{Group: apitypes.Group{ID: 2}}}
		var out strings.Builder
		if err := printCluster(&out, &c.v, nil, time.Now(), 0); err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(out.String(), "Capacity     ")
		if got, _, _ := strings.Cut(rest, "\n"); got != c.want {
			t.Errorf("status printed\n%s\nwant the advice %q", &out, c.want)
		}
	}
}
