package metadata

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestAClusterOfAnEarlierReleaseKeepsItsName(t *testing.T) {
	s := topology.New()
	apply := func(ops []byte) {
		index := s.Applied() + 1
		testsupport.Must(t, s.Apply(index, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, index, ops), new(topology.Effects)))
		if name := s.ClusterName(); name != "b1" {
			t.Fatalf("after entry %d the cluster has the name %q, want b1", index, name)
		}
	}
	first := placement.FoundingMembers(placement.LayoutConfig{Self: "b1", Cluster: []string{"b1"}, Groups: 1}, 0).NextVersion()
	first.Cluster = 7
	apply(topology.AppendPutMembers(nil, first))
	apply(topology.AppendPutParameter(nil, parameters.Parameter{Vhost: "/", Component: parameters.UpstreamComponent, Name: "far", Value: "{}"}))

	renamed := first.NextVersion()
	renamed.Brokers[0].Name, renamed.Founders = "renamed", []string{"renamed"}
	apply(topology.AppendPutMembers(appendKeptName(nil, s, renamed), renamed))
	if got := s.Members().Brokers[0].Name; got != "renamed" {
		t.Errorf("the broker has the name %q, want renamed", got)
	}
}
