package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// ErrLost stops a broker if its cluster lost the majority and was then recovered from the data of
// another broker.
var ErrLost = errors.New("this broker's cluster has lost most of its brokers, and was recovered from another broker: the recovery did not use or change this broker's data")

var errAlone = errors.New("the data belong to a standalone broker: there is no cluster to recover")

// ReadSurvivor reads the layout of a stopped cluster member. If the given broker name is "",
// ReadSurvivor tries to infer it from the data directory. For the parameters identity and logged, see
// OpenLayout.
func ReadSurvivor(data Directory, name string, identity uint64, logged int) (*Layout, error) {
	members, err := readMembers(data)
	if err != nil {
		return nil, err
	}
	if members != nil && isAlone(members) {
		return nil, errAlone
	}
	if members == nil {
		content, err := data.read(membersFile)
		if err != nil {
			return nil, fmt.Errorf("this is not the data directory of a cluster member: %w", err)
		}
		made := LayoutConfig{Self: name}.merge(string(content), max(logged, 0))
		if len(made.Cluster) == 0 {
			return nil, errAlone
		}
		members = foundingMembers(made, identity)
	}
	names := activeNames(members)
	if name == "" {
		others, err := readIncarnations(data)
		if err != nil {
			return nil, err
		}
		layout := NewLayout(LayoutConfig{}, members, identity)
		own := slices.DeleteFunc(slices.Clone(names), func(n string) bool {
			joined := layout.joinedIncarnation(n) // Brokers that joined later are not in peersFile.
			return others[n] != 0 || (joined != 0 && joined != identity&identityMask)
		})
		if len(own) != 1 {
			return nil, fmt.Errorf("the data don't identify their broker: name one of %s", strings.Join(names, ", "))
		}
		name = own[0]
	}
	if !slices.Contains(names, name) {
		return nil, fmt.Errorf("the cluster has no broker %q: there are %s", name, strings.Join(names, ", "))
	}
	m := NewLayout(LayoutConfig{Self: name}, members, identity)
	if m.replaced, err = data.has(replacementFile); err != nil {
		return nil, err
	}
	if m.replaced {
		m.id = m.replacementID()
	}
	return m, nil
}

// Survivor returns the member list of a new cluster that is founded on this broker's data. All other
// brokers are marked as lost. address is this broker's backbone address; "" keeps the previous one.
func (m *Layout) Survivor(address string) (*topology.Members, error) {
	known := m.Members()
	next := known.NextVersion()
	next.Cluster, next.Founders = base.RandomID(), []string{m.self}
	own := uint64(0)
	for i := range next.Brokers {
		b := &next.Brokers[i]
		b.Switches = false
		switch {
		case b.State == topology.Removed:
		case b.Name != m.self:
			b.State, b.Leaves, b.Lost = topology.Removed, false, true
		default:
			own, b.State, b.Leaves = b.Number, topology.Active, false
			if address != "" {
				b.Backbone = address
			}
			if b.Backbone == "" {
				return nil, errors.New("the data contain no address at which other brokers can reach this broker: give one with --backbone HOST:PORT")
			}
			if !slices.Contains(b.RaftIDs, m.id) {
				b.RaftIDs = append(slices.Clone(b.RaftIDs), m.id)
			}
		}
	}
	for g := range next.Groups {
		next.Groups[g] = topology.Placement{Brokers: []uint64{own}, Founders: []uint64{m.id}}
	}
	return next, nil
}

// recoveryFile exists in the data directory while a recovery is rewriting the data.
const recoveryFile = "recovering"

var errRecovering = errors.New("mirrormq recover was interrupted: run it again before you start this broker")

// KeepSurvivor persists the member list, which makes the broker part of the new cluster. The broker
// can't start until EndRecovery is called.
func KeepSurvivor(data Directory, m *topology.Members) error {
	const why = "The data are being changed by mirrormq recover.\n"
	if err := data.write(recoveryFile, []byte(why)); err != nil {
		return err
	}
	return writeMembers(data, m)
}

// EndRecovery allows the surviving broker to start. Call it once the log matches the new member list.
func EndRecovery(data Directory) error {
	if err := data.Files.Remove(data.pathOf(recoveryFile)); err != nil {
		return err
	}
	return data.sync()
}

// KeepPromoted persists the member list of a promoted standby.
func KeepPromoted(data Directory, m *topology.Members) error { return writeMembers(data, m) }

// MemberFiles returns the names of the small files and directories that tie a data directory to its cluster.
func MemberFiles() []string {
	return []string{shadowDirectory, membersFile, stateFile, peersFile, promisesFile, replacementFile}
}
