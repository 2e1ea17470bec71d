package replicate

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// pass delivers what a member has sent to another one, and drops the rest.
func pass(t *testing.T, from, to *member) {
	t.Helper()
	for _, message := range from.sent {
		if message.GetTo() == to.config.ID {
			testsupport.Must(t, to.node.Step(transmit(message)))
		}
	}
	from.sent = nil
	testsupport.Must(t, to.advance())
}

func TestAMirrorCommitsAloneOnlyAsOneOfThreeVoters(t *testing.T) {
	change := func(kind raftpb.ConfChangeType, id uint64) *raftpb.ConfChange {
		return &raftpb.ConfChange{Type: kind.Enum(), NodeId: &id}
	}
	for name, c := range map[string]struct {
		size          int
		done, pending *raftpb.ConfChange
		unsynced      uint64 // a member's id
		commits       bool
	}{
		"both have synced":       {size: 3, commits: true},
		"the leader hasn't":      {size: 3, unsynced: 1},
		"the mirror hasn't":      {size: 3, unsynced: 2},
		"four voters":            {size: 4},
		"five voters":            {size: 5},
		"a fourth voter comes":   {size: 3, pending: change(raftpb.ConfChangeAddNode, 4)},
		"the mirror leaves":      {size: 3, pending: change(raftpb.ConfChangeRemoveNode, 2)},
		"the mirror has no vote": {size: 4, done: change(raftpb.ConfChangeAddLearnerNode, 2)},
	} {
		t.Run(name, func(t *testing.T) {
			members := newCluster(t, c.size, Config{})
			leader, mirror := members.elect(t), members[1]
			if c.done != nil {
				testsupport.Must(t, leader.node.ProposeConfChange(c.done))
				members.exchange(t)
			}
			if c.pending != nil {
				testsupport.Must(t, leader.node.ProposeConfChange(c.pending))
			}
			leader.node.Outbox().ShareSyncs(2)
			index, err := leader.node.Propose([]byte("x"))
			testsupport.Must(t, errors.Join(err, leader.advance()))
			if c.unsynced != 1 {
				flush(t, leader)
			}
			pass(t, leader, mirror)
			if c.unsynced != 2 {
				flush(t, mirror)
			}
			if commits := mirror.position().Index == index; commits != c.commits {
				t.Errorf("the mirror has applied the entry: %v, want %v", commits, c.commits)
			}
		})
	}
}
