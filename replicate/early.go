package replicate

import "github.com/mirrormq/mirrormq/internal/model/entry"

// EarlyLog is a Log that can report an append before its fsync.
type EarlyLog interface {
	Log
	// AppendEarly is like Append, but may call the callback once the entries are written. A power failure
	// may lose them, but only together with all later appends.
	AppendEarly(group entry.GroupID, entries []Entry, state *HardState, done func(error))
}

// MarkEarly lets the entry of the last Propose be committed and applied once it is written, before its
// fsync. ConfirmedIndex covers the entry from then on, although a power failure may still lose it.
// An entry without the mark is committed only when it and all earlier entries are durable.
//
// The mark has no effect unless this member is the only one, no change of members is pending, and Config.Log is an
// EarlyLog. Without the first two conditions, another member could get a committed entry that its leader then
// loses.
//
// REQUIRES: the call directly follows a successful Propose.
func (n *Node) MarkEarly() { n.proposedEarly++ }

// isEarly reports whether all entries of a write have the mark of MarkEarly, and may use it.
func (n *Node) isEarly(entries []Entry) bool {
	return n.proposedEarly > 0 && n.proposedEarly == len(entries) &&
		n.storage.members.sole(n.id) && n.applied.Index >= n.changes.at
}
