package datadir

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// A cluster that has lost most of its brokers for good can continue from the data of one broker, the survivor.
// "mirrormq recover" rewrites the survivor's directory in steps: ReadSurvivor reads the old layout, KeepSurvivor
// stores the new member list, the caller adapts the log, and EndRecovery finishes. A marker file keeps the broker
// from starting with half-rewritten data.

var errAlone = errors.New("the data belong to a standalone broker: there is no cluster to recover")

// ReadSurvivor reads the layout of a stopped cluster member. If the given broker name is "",
// ReadSurvivor tries to infer it from the data directory. The argument identity is the directory's id, and topGroup
// is the highest group id in its log, or -1 for an unused log.
func ReadSurvivor(data Directory, name string, identity uint64, topGroup int) (*placement.Layout, error) {
	members, err := ReadMembers(data)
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
		// No member list is stored, so compute the one with which the cluster was founded. membersFile has the
		// founders' names and settings. If it comes from an earlier release, it lacks the number of groups, and
		// topGroup supplies that.
		founding := foundingConfig(placement.LayoutConfig{Self: name}, string(content), max(topGroup, 0))
		if len(founding.Cluster) == 0 {
			return nil, errAlone
		}
		members = placement.FoundingMembers(founding, identity)
	}
	names := currentNames(members)
	if name == "" {
		peers, err := ReadIncarnations(data)
		if err != nil {
			return nil, err
		}
		layout := placement.NewLayout(placement.LayoutConfig{}, members, identity)
		// Find this broker's name by ruling out the others. peersFile records the data directories of other brokers
		// only, so each name in it is ruled out. So is a member that joined with another data directory.
		candidates := slices.DeleteFunc(slices.Clone(names), func(n string) bool {
			joined := layout.JoinedIncarnation(n) // Brokers that joined later are not in peersFile.
			return peers[n] != 0 || (joined != 0 && joined != placement.IncarnationOf(identity))
		})
		if len(candidates) != 1 {
			return nil, fmt.Errorf("the data don't identify their broker: name one of %s", strings.Join(names, ", "))
		}
		name = candidates[0]
	}
	if !slices.Contains(names, name) {
		return nil, fmt.Errorf("the cluster has no broker %q: there are %s", name, strings.Join(names, ", "))
	}
	m := placement.NewLayout(placement.LayoutConfig{Self: name}, members, identity)
	// If this broker has replaced one of the same name that lost its data, it has a raft id of its own.
	isReplacement, err := data.has(replacementFile)
	if err != nil {
		return nil, err
	}
	if isReplacement {
		m.UseReplacementID()
	}
	return m, nil
}

// recoveryFile exists in the data directory while a recovery is rewriting the data.
const recoveryFile = "recovering"

var errRecovering = errors.New("mirrormq recover was interrupted: run it again before you start this broker")

// BeginRecovery keeps the broker from starting until EndRecovery is called.
func BeginRecovery(data Directory) error {
	return data.write(recoveryFile, []byte("The data are being changed by mirrormq recover.\n"))
}

// KeepSurvivor calls BeginRecovery, and persists the member list, which makes the broker part of the new cluster.
func KeepSurvivor(data Directory, m *memberlist.Members) error {
	if err := BeginRecovery(data); err != nil {
		return err
	}
	return WriteMembers(data, m)
}

// EndRecovery allows the surviving broker to start. Call it once the log matches the new member list.
func EndRecovery(data Directory) error {
	if err := data.Files.Remove(data.pathOf(recoveryFile)); err != nil {
		return err
	}
	return data.sync()
}

// KeepPromoted persists the member list of a promoted standby, which also continues as a new cluster. It writes no
// marker file, because the standby's own record shows that a promotion is unfinished.
func KeepPromoted(data Directory, m *memberlist.Members) error { return WriteMembers(data, m) }

// MemberFiles returns the names of the small files and directories that tie a data directory to its cluster.
func MemberFiles() []string {
	return []string{shadowDirectory, membersFile, stateFile, peersFile, promisesFile, replacementFile, provedFile, timeFile}
}
