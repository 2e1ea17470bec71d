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
		{apitypes.Cluster{QueuesToSpread: 4}, 3, "queues cost less in the group of their vhost; to move 4 queues there: mirrormq move queues"},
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

func TestStatusSaysWhichQueuesTheClusterHasMovedAndWhy(t *testing.T) {
	now := time.Now()
	v := apitypes.Cluster{QueuesMoved: []apitypes.MovedQueues{
		{Time: now.Add(-5 * time.Second), Vhost: "shop", Queues: "mails, orders", Details: "from group 1 to group 2, because of this"},
	}}
	var out strings.Builder
	if err := printCluster(&out, &v, nil, now, 0); err != nil {
		t.Fatal(err)
	}
	if want := "Moved        5s ago: mails, orders in shop, from group 1 to group 2, because of this\n"; !strings.Contains(out.String(), want) {
		t.Errorf("status printed\n%s\nwant the line %q", &out, want)
	}
}
