package cluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// openedFile, in the data directory, stores the backbone address and secret of a broker that
// started standalone and opened its backbone later. Only the file's owner can read it.
const openedFile = "backbone.json"

type opened struct {
	Backbone string `json:"backbone"`
	Secret   string `json:"secret"`
}

// ReadOpened returns the address and secret from openedFile. Both are empty if the broker is still
// standalone, or if it was never standalone.
func ReadOpened(data Directory) (address, secret string, err error) {
	members, err := readMembers(data)
	if err != nil || members == nil || isAlone(members) {
		return "", "", nil // The function Peers reports the error.
	}
	var o opened
	err = data.readJSON(openedFile, &o)
	return o.Backbone, o.Secret, err
}

// KeepOpened writes openedFile durably. The file takes effect only once the stored member list also
// contains the backbone address.
func KeepOpened(data Directory, address, secret string) error {
	content, _ := json.Marshal(opened{address, secret}) // Can't fail for this type.
	return data.write(openedFile, append(content, '\n'))
}

// WithBackbone returns a standalone broker's member list, with the backbone address filled in. The
// argument replicas is the number of replicas per queue once there are enough brokers, and groups is the
// number of queue groups. For both, 0 selects the default for a cluster.
func WithBackbone(m *topology.Members, address string, replicas, groups int) (*topology.Members, error) {
	have := len(m.Groups) - 1
	switch {
	case len(m.Brokers) != 1:
		return nil, ErrNotAlone
	case replicas < 0 || replicas > slots:
		return nil, fmt.Errorf("%d replicas: must be from 1 to %d", replicas, slots)
	}
	if err := checkGroups(have, groups); err != nil {
		return nil, err
	}
	next := *m
	next.Brokers = slices.Clone(m.Brokers)
	next.Brokers[0].Backbone = address
	next.Replicas = uint64(cmp.Or(replicas, max(int(m.Replicas), defaultReplicas)))
	if groups > 0 {
		next.GroupsBy = topology.ByOperator
	}
	if more := WithGroups(&next, cmp.Or(groups, max(have, leastGroups)), func(uint64) bool { return true }); more != nil {
		return more, nil
	}
	return next.NextVersion(), nil
}
