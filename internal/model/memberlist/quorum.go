package memberlist

import "github.com/mirrormq/mirrormq/internal/model/entry"

// PresentReplicas returns the number of replicas that ack quorums are based on: Replicas, capped at the
// number of brokers. Joining brokers don't count.
func (m *Members) PresentReplicas() int {
	present := 0
	for i := range m.Brokers {
		if b := &m.Brokers[i]; b.Serves() && b.State != Joining {
			present++
		}
	}
	return max(min(int(m.Replicas), present), 1)
}

// QuorumVoters returns the number of voters by which a group's gateway judges whether an ack quorum is below the
// majority, and so may be confirmed before the commit.
//
// After the number of replicas is lowered, the groups shrink one at a time. Transactions, links and full queues must
// wait for the commit, and so ask for a majority of PresentReplicas. That must not count as a minority in a group
// that is still larger.
func (m *Members) QuorumVoters(g entry.GroupID) int {
	return min(len(m.Groups[g].Brokers), m.PresentReplicas())
}
