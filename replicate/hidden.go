package replicate

import (
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A member may start with a log that has a damaged entry above its floor (Config.Damaged). It can neither apply nor
// send that entry. So it hides the log's end from raft, from that entry on, and is a mirror that lags behind. It has
// acknowledged the hidden entries, so it keeps a promise for them (Config.Promised). The hiding ends in one of two ways:
//
//   - A leader sends the entries again, or other ones, or a snapshot.
//   - The owner repairs the log from other members, and calls Reveal. That needs no leader, so a group goes on even if
//     all its members are damaged.
//
// The hidden entries stay in the log until a leader overwrites them. So other members can still fetch them.

// hiddenEnd holds the values that Reveal restores.
type hiddenEnd struct {
	terms    terms
	promised entry.Position
}

// hideEnd shortens a starting member's view of its log. It returns nil for a sound log, and the promise that the member
// has to keep.
func hideEnd(c *Config, known *terms) (_ *hiddenEnd, promised entry.Position) {
	promised = c.Promised
	if c.Damaged <= c.Applied.Index || c.Damaged > known.last {
		return nil, promised
	}
	h := &hiddenEnd{terms{slices.Clone(known.runs), known.last}, promised}
	if promised.Compare(known.end()) < 0 {
		promised = known.end()
	}
	known.last = c.Damaged - 1
	known.runs = slices.DeleteFunc(known.runs, func(run entry.Position) bool { return run.Index > known.last })
	return h, promised
}

// Hides reports whether this member hides the end of its log, and no leader has begun to overwrite that end.
func (n *Node) Hides() bool { return n.hidden != nil }

// Reveal gives raft the hidden end of the log. It does nothing while a write is pending, so call it until Hides
// returns false. Raft starts anew, as after a restart: it forgets its leader, and the messages since the last Advance.
//
// REQUIRES: all hidden entries can be read.
func (n *Node) Reveal() (err error) {
	if n.err != nil || n.hidden == nil || n.writer.pending.len() > 0 || len(n.readies) > 0 {
		return n.err
	}
	n.hidden.terms.raise(n.storage.terms.floor())
	n.storage.terms, n.promise.end = n.hidden.terms, n.hidden.promised
	n.storage.state, n.config.Applied = n.hardState, n.applied
	n.hidden = nil
	n.outbox.acks.forget()
	n.started, n.dirty = false, true
	n.setRole(Follower, raft.None)
	n.landmarks.assumeAtEnd()
	defer n.recoverRaft(&err)
	core, err := raft.NewRawNode(n.config.raft(n.storage))
	if err != nil {
		return n.fail(err)
	}
	n.raft = core
	return nil
}
