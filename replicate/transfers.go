package replicate

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Transfers tracks the snapshots that a leader's mirrors need, and those that its owner is sending: see install.go. Only
// the Node's owner may use it.
type Transfers struct {
	view     *view
	contacts *contacts
	distant  *DistantMembers
	sending  map[uint64]uint64 // for each mirror, the index of the snapshot that is being sent to it
}

// Transfers returns the part of the Node that tracks the snapshots for its mirrors.
func (n *Node) Transfers() *Transfers { return &n.transfers }

// Needed appends to dst the reachable mirrors and learners that need entries
// which the log no longer has, except for those to which a snapshot is being sent. It
// appends nothing if this member does not lead.
func (t *Transfers) Needed(dst []uint64) []uint64 {
	if !t.view.leads() {
		return dst
	}
	// The log has dropped its entries up to the floor. p.Next is the next entry that a member needs.
	floor := t.view.storage.terms.floor().Index
	t.view.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		isBehind := p.Next <= floor || t.distant.find(id).awaitsSnapshot(p.Match)
		if _, sending := t.sending[id]; !sending && id != t.view.id && isBehind && t.contacts.isReachable(id) {
			dst = append(dst, id)
		}
	})
	return dst
}

// Started records that a snapshot at a position is being sent to a mirror. Until
// Ended is called or this member stops leading, the result of RetainFrom does not advance
// past that position, and Needed does not return the mirror.
func (t *Transfers) Started(to uint64, at entry.Position) {
	if t.view.role == Leader {
		t.sending[to] = at.Index
	}
}

// Ended records that the transfer has ended, successfully or not. If the mirror
// still needs a snapshot, Needed returns it again.
func (t *Transfers) Ended(to uint64) { delete(t.sending, to) }
