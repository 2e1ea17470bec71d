package replicate

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// raft does no I/O. It describes its pending work in a raft.Ready, and Advance does that work. The Ready's messages
// have three kinds of recipients:
//
//	recipient                message            handled by   which
//	another member           any                outbox       gives it to the Transport
//	raft.LocalAppendThread   MsgStorageAppend   write        hands entries, term and vote to the log
//	raft.LocalApplyThread    MsgStorageApply    apply        gives committed entries to the state machine
//
// Despite their names, the last two are only addresses: the owner's goroutine handles their messages too.
//
// Each of those two messages carries "responses": messages that may be released only when its work is done. A
// mirror's ack for new entries is such a response. It takes this path:
//
//  1. write gives the responses to the logWriter, which queues them and calls Log.Append.
//  2. The log reports the finished write through Config.Notify, and the owner calls Completed.
//  3. Completed takes the responses from the queue, and deliver puts the ack into the outbox.
//  4. The next Advance sends it.

// Apply is the callback through which Advance feeds the state machine. It is called once for each
// index after Config.Applied, in order and without a gap. The payload is empty for raft's own
// entries (a new leader's first entry, membership changes), which still count as applied. The
// payload is shared with the Ring: it may be kept, and must not be changed.
type Apply func(term, index uint64, payload []byte) error

// Advance handles raft's pending work: it sends messages, hands entries and hard
// states to the log, and applies committed entries. The Node's owner calls Advance after each call
// of another method, or after several such calls.
//
// Advance returns more = true if it stopped after applying Config.MaxApply bytes, so that the owner
// can handle ticks and messages first. Otherwise any remaining work waits for the log,
// another member or a tick. If the callback returns an error, the Node fails.
//
// REQUIRES: the callback calls no method of the Node except VoterCount, Outbox.SendCommits and Outbox.ShareSyncs.
func (n *Node) Advance(apply Apply) (more bool, err error) {
	if n.err != nil {
		return false, n.err
	}
	defer n.recoverRaft(&err)
	n.appliedBytes = 0
	more, err = n.handleReadies(apply)
	if more || err != nil || n.started {
		return more, err
	}
	// In the first Advance, a group's only member elects itself, unless it lacks entries that it once
	// acknowledged (see Config.Promised).
	n.started = true
	if n.storage.members.sole(n.id) && !n.promise.isLacking() {
		n.dirty = true
		if err := n.raft.Campaign(); err != nil {
			return false, n.fail(err)
		}
	}
	return n.handleReadies(apply)
}

// handleReadies handles one Ready after the other, and then sends the outbox. Handling a Ready may pass responses to
// raft, which can cause another Ready. Advance explains the results.
func (n *Node) handleReadies(apply Apply) (more bool, err error) {
	for n.dirty || len(n.readies) > 0 {
		hasAppliedEnough := n.appliedBytes >= n.config.MaxApply
		// raft ends a membership change with AutoLeave by appending an entry of its own, which the Node sees only in
		// the next Ready. If the owner called Propose before that Ready is handled, Propose would overlook the entry
		// and return an index that is too low.
		mayStop := !n.storage.members.AutoLeave
		if hasAppliedEnough && mayStop && n.raft.HasReady() {
			n.outbox.send()
			return true, nil
		}
		ready, ok := n.ready()
		if !ok {
			break
		}
		if err := n.handle(ready, apply); err != nil {
			return false, n.fail(err)
		}
	}
	n.outbox.send()
	n.outbox.reportSyncs()
	return false, nil
}

// ready takes the next Ready from raft.
func (n *Node) ready() (raft.Ready, bool) {
	if len(n.readies) > 0 {
		ready := n.readies[0]
		n.readies = nil // Install never leaves more than one Ready.
		return ready, true
	}
	n.dirty = false
	if !n.raft.HasReady() {
		return raft.Ready{}, false
	}
	return n.raft.Ready(), true
}

// Completed handles a Completion from Config.Notify. It releases the messages that waited for this
// write or an earlier one. Messages to this member are passed to raft at once; the next Advance sends
// the others.
func (n *Node) Completed(c Completion) {
	if n.err != nil {
		return
	}
	if c.Err != nil {
		_ = n.fail(c.Err)
		return
	}
	defer n.recoverRaft(&n.err)
	for {
		responses, ok := n.writer.pending.pop(c.sequence)
		if !ok {
			return
		}
		n.deliver(responses)
	}
}

// handle processes one Ready.
func (n *Node) handle(ready raft.Ready, apply Apply) error {
	if s := ready.SoftState; s != nil {
		n.setRole(roleOf(s.RaftState), s.Lead)
	}
	n.reads.answered = append(n.reads.answered, ready.ReadStates...)
	if s := ready.HardState; s != nil {
		n.hardState = HardState{Term: s.GetTerm(), Vote: s.GetVote(), Commit: s.GetCommit()}
	}
	// Messages to mirrors go first, so that all disks work at the same time. raft
	// puts the local messages last.
	for _, m := range ready.Messages {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			n.outbox.send()
			if err := n.write(m); err != nil {
				return err
			}
		case raft.LocalApplyThread:
			if err := n.apply(m, apply); err != nil {
				return err
			}
		default:
			n.outbox.add(m)
		}
	}
	return nil
}

// setRole records this member's role and its leader. If either has changed, it resets the state that only a leader
// uses.
func (n *Node) setRole(role Role, leader uint64) {
	if role == n.role && leader == n.leader {
		return
	}
	n.role, n.leader = role, leader
	n.uncommitted, n.proposed, n.proposedEarly = 0, 0, 0
	n.transferred = false
	n.outbox.forgetMirrors()
	clear(n.transfers.sending)
	n.storage.pacer.feeds = nil
	n.reads.answered = nil
	if role == Leader {
		// The log may hold a membership change that an earlier leader has proposed. So assume that its last
		// entry is one.
		n.changes.at = max(n.changes.at, n.storage.terms.last)
	}
}

// write hands a MsgStorageAppend to the log. The message's content decides what its responses wait for:
//
//	content                   written                   the responses wait for
//	a snapshot                by the owner: see adopt   Installed
//	a new term or vote        with any entries          the write's fsync
//	only entries              yes                       the write's fsync, unless the write is early (MarkEarly)
//	only a new commit index   with a later write        the writes that are already pending, if any
func (n *Node) write(m *raftpb.Message) error {
	if n.hidden != nil && (len(m.GetEntries()) > 0 || !raft.IsEmptySnap(m.GetSnapshot())) {
		n.hidden = nil
		if err := n.config.KeepPromise(n.promise.end); err != nil {
			return err
		}
	}
	if s := m.GetSnapshot(); !raft.IsEmptySnap(s) {
		n.adopt(s)
	}
	current := n.fence.stateToLog()
	newTermOrVote := n.writer.changesTermOrVote(current)
	if len(m.GetEntries()) == 0 && !newTermOrVote {
		// If no earlier write is pending, the responses have nothing to wait for.
		if !n.writer.pending.attachToNewest(m.GetResponses()) {
			n.deliver(m.GetResponses())
		}
		return nil
	}
	m.Responses = withoutStaleAcks(m.Responses, n.hardState.Term)

	// Propose has told its callers the indexes of n.proposed entries. If the log ends at 40 and n.proposed is 2, they
	// were told 41 and 42, so this write must end at 42.
	expected := n.lastProposed()
	entries := make([]Entry, len(m.GetEntries()))
	for i, e := range m.GetEntries() {
		entries[i] = toLog(e)
		n.storage.append(e)
		n.landmarks.noteStored(e)
	}
	if last := n.storage.terms.last; n.proposed > 0 && last != expected {
		return fmt.Errorf("raft appended up to index %d, but Propose predicted index %d", last, expected)
	}

	// An early write may be reported before its fsync. A new term or vote must always wait for the fsync.
	early := !newTermOrVote && n.isEarly(entries)
	n.proposed, n.proposedEarly = 0, 0
	n.writer.write(entries, current, m.GetResponses(), early)
	return nil
}

// withoutStaleAcks drops the acks for leaders of earlier terms. A newer leader's entries may have replaced the acked
// entries before those were ever written, so such an ack could report entries that no disk write has stored.
func withoutStaleAcks(responses []*raftpb.Message, term uint64) []*raftpb.Message {
	return slices.DeleteFunc(responses, func(r *raftpb.Message) bool {
		return r.GetType() == raftpb.MsgAppResp && r.GetTerm() < term
	})
}

// apply applies the committed entries of a MsgStorageApply.
func (n *Node) apply(m *raftpb.Message, apply Apply) error {
	for _, e := range m.GetEntries() {
		payload := e.GetData()
		if e.GetType() != raftpb.EntryNormal {
			if err := n.changeMembers(e); err != nil {
				return err
			}
			payload = nil
		}
		if err := apply(e.GetTerm(), e.GetIndex(), payload); err != nil {
			return fmt.Errorf("apply entry %d/%d: %w", e.GetTerm(), e.GetIndex(), err)
		}
		n.applied = entry.Position{Term: e.GetTerm(), Index: e.GetIndex()}
		n.history = n.history.add(n.applied)
		// uncommitted counts only this leader's own proposals, so another leader's entry could take it below 0.
		n.uncommitted -= min(n.uncommitted, uint64(len(payload)))
		n.appliedBytes += uint64(len(payload)) + entryOverhead
	}
	n.deliver(m.GetResponses())
	return nil
}

// deliver releases messages whose write is durable. Messages to this member go to raft, the others
// to the outbox.
func (n *Node) deliver(messages []*raftpb.Message) {
	for _, m := range messages {
		if m.GetTo() != n.id {
			n.outbox.add(m)
			continue
		}
		// The error is ignored: raft returns an error if this member was removed from the group.
		_ = n.raft.Step(m)
		n.dirty = true
	}
}
