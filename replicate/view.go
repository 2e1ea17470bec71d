package replicate

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// view is what a member knows of its group. The Node changes it, and the Node's parts only read it.
type view struct {
	id      uint64 // this member's raft id
	raft    *raft.RawNode
	storage *storage
	// err is why the Node failed. It wraps errFailed, and is never cleared.
	err error

	// role, leader and hardState are the values from raft's last Ready.
	role      Role
	leader    uint64
	hardState HardState
	// transferred is true if TransferLeader was called since this member became leader.
	transferred bool

	applied entry.Position
	// proposed counts the entries that raft has appended for this leader, but that are not handed to the log yet.
	proposed uint64
	// ticks counts the calls of Tick.
	ticks uint64
	// intendedCopies is Config.Copies, or the value of the last SetCopies.
	intendedCopies int
}

// leads reports whether this member is the leader, and has not failed.
func (v *view) leads() bool { return v.err == nil && v.role == Leader }

// lastProposed returns the log's last index, including the proposals that are not handed to the log yet.
func (v *view) lastProposed() uint64 { return v.storage.terms.last + v.proposed }

// copies returns the number of replicas on which quorums are based.
func (v *view) copies() int { return max(v.intendedCopies, len(v.storage.members.Voters)) }

// progressOf returns what this leader knows of a member's log, or zero.
func (v *view) progressOf(id uint64) (progress tracker.Progress) {
	v.raft.WithProgress(func(other uint64, _ raft.ProgressType, p tracker.Progress) {
		if other == id {
			progress = p
		}
	})
	return progress
}

// isReplicating reports whether raft streams entries to a mirror, rather than probing its position.
func (v *view) isReplicating(id uint64) bool { return v.progressOf(id).State == tracker.StateReplicate }
