package httpserver

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

type splitSource struct{ Source }

func (splitSource) Cluster() apitypes.Cluster {
	return apitypes.Cluster{Brokers: []apitypes.Broker{{Name: "b1"}, {Name: "b2", OtherCluster: true}}}
}

func TestABrokerOfAnotherClusterNeedsAttention(t *testing.T) {
	s := newServer(newFake())
	if got := serve(s, request("GET", "/api/attention")).Body.String(); strings.Contains(got, "other_cluster") {
		t.Errorf("one cluster has the findings %s, want none about another", got)
	}
	s.broker = splitSource{s.config.Source}
	got := serve(s, request("GET", "/api/attention")).Body.String()
	if !strings.HasPrefix(got, `[{"reason":"other_cluster"`) || !strings.Contains(got, `"broker":"b2"`) || strings.Contains(got, `"broker":"b1"`) {
		t.Errorf("got the findings %s, want first that b2 belongs to another cluster", got)
	}
}
