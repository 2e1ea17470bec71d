package metadata

import (
	"encoding/json"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// appendKeptName keeps a federating cluster's name when its first broker is renamed. A cluster from before release
// 0.8.0 is named after that broker, and its queues at the upstreams are named after the cluster. With a new name, the
// links would leave the messages in those queues behind. So this function appends an op that stores the present name.
func appendKeptName(ops []byte, s *topology.State, next *memberlist.Members) []byte {
	known := s.Members()
	if known == nil || known.Name != "" || known.Brokers[0].Name == next.Brokers[0].Name || !Federates(s) {
		return ops
	}
	return AppendClusterName(ops, s.ClusterName())
}

// Federates reports whether the cluster has a federation upstream.
func Federates(s *topology.State) bool {
	return slices.ContainsFunc(s.Parameters().All(), func(p parameters.Parameter) bool { return p.Component == parameters.UpstreamComponent })
}

// AppendClusterName appends the op that names the cluster.
func AppendClusterName(ops []byte, name string) []byte {
	value, _ := json.Marshal(name) // Every string can be encoded.
	return topology.AppendPutParameter(ops, parameters.Parameter{Name: parameters.ClusterName, Value: string(value)})
}
