package placement

import (
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// The number of queue groups can grow, but never shrink. The member list's field GroupsBy says who chooses it: an
// operator, or the cluster, which then adds groups as brokers join. While GroupsBy is "", the cluster adds none.

// leastGroups is the default number of queue groups in a cluster of up to three brokers, chosen with
// bench/compare-groups. With 100 busy queues, three groups have 1.5 times the throughput of one group, and six
// groups are no faster than three. A standalone broker has one group: more groups would only split its batches.
const leastGroups = 3

// defaultGroups returns a cluster's default number of queue groups: one for each broker to lead. With three
// replicas per group, each broker then holds three replicas, however large the cluster is. More groups would make
// the batches smaller.
func defaultGroups(brokers int) int { return max(brokers, leastGroups) }

// GroupsChooser decides whether the operator or the cluster chooses the number of groups. The result is the value
// for next.GroupsBy, or "" if that is still open. The member list next is about to replace current, which is nil in
// a new cluster.
//
// Release 0.4.0 didn't record an operator's choice, so an upgraded cluster begins with "". The default of that
// release was always leastGroups. Any other number came from an operator, and the cluster never takes that choice
// over. With leastGroups, the choice goes to the cluster, but only once a broker joins. An upgrade alone must not add
// groups, because they can't be removed again.
func (m *Layout) GroupsChooser(current, next *memberlist.Members) memberlist.Chooser {
	groups, active := len(next.Groups)-1, len(sharesOf(next)) // sharesOf has one element for each active broker.
	switch {
	case next.GroupsBy != "":
		return next.GroupsBy
	case m.hasGroupsFlag: // This broker was started with --groups.
		return memberlist.ByOperator
	case current == nil && groups == defaultGroups(active): // A new cluster has the default number.
		return memberlist.ByCluster
	case current != nil && groups == leastGroups && active > len(sharesOf(current)): // One more broker becomes active.
		return memberlist.ByCluster
	}
	return ""
}

// withDefaultGroups adds the groups that a cluster of this size should have, unless an operator chooses their
// number. It returns nil if none is missing. No queue moves to the new groups.
//
// Only active, reachable brokers count. So a broker that joins in place of a dead or drained broker causes no new
// group.
func withDefaultGroups(m *memberlist.Members, up func(number uint64) bool) *memberlist.Members {
	// During a switch of sites, the brokers of both sites would count, so no group is added then.
	if m.GroupsBy != memberlist.ByCluster || m.IsSwitching() {
		return nil
	}
	brokers, queueGroups := len(m.Groups[0].Brokers), len(m.Groups)-1 // The topology is on all brokers.
	// No group is missing if each broker has one to lead.
	if queueGroups >= brokers {
		return nil
	}
	working := 0
	for i := range m.Brokers {
		if b := &m.Brokers[i]; b.State == memberlist.Active && up(b.Number) {
			working++
		}
	}
	return WithGroups(m, defaultGroups(working), up)
}

// WithChosenGroups adds queue groups up to the given number, as WithGroups does, and also records that an operator
// has chosen the number. It returns nil if nothing changes, or if groups is 0.
func WithChosenGroups(m *memberlist.Members, groups int, up func(number uint64) bool) *memberlist.Members {
	next := WithGroups(m, groups, up)
	if next == nil {
		if groups == 0 || m.GroupsBy == memberlist.ByOperator {
			return nil
		}
		next = m.NextVersion()
	}
	next.GroupsBy = memberlist.ByOperator
	return next
}

// Resize returns the member list with new numbers of replicas and queue groups, or nil if nothing
// changes. An argument of 0 keeps the current number. The callback reports whether a broker is
// reachable; see WithGroups.
func Resize(m *memberlist.Members, replicas, groups int, up func(number uint64) bool) (*memberlist.Members, error) {
	active, have := len(sharesOf(m)), len(m.Groups)-1
	changesReplicas := replicas != 0 && replicas != int(m.Replicas)
	if changesReplicas && (replicas < 1 || replicas > active) {
		return nil, fmt.Errorf("%d replicas: must be from 1 to the %d brokers that are active", replicas, active)
	}
	if err := checkGroups(have, groups); err != nil {
		return nil, err
	}
	next := *m
	if replicas != 0 {
		next.Replicas = uint64(replicas)
	}
	if with := WithChosenGroups(&next, groups, up); with != nil {
		return with, nil
	}
	if next.Replicas == m.Replicas {
		return nil, nil
	}
	return next.NextVersion(), nil
}

// checkGroups validates a change in the number of queue groups. A new number of 0 means no change.
func checkGroups(have, groups int) error {
	if groups != 0 && (groups < have || groups > MaxGroups) {
		return fmt.Errorf("%d queue groups: must be from the current %d to %d", groups, have, MaxGroups)
	}
	return nil
}
