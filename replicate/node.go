package replicate

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

var (
	// ErrNotLeader is returned for a proposal to a member that does not lead, or is
	// transferring leadership.
	ErrNotLeader = errors.New("replicate: not the leader of the group")
	// errBusy is returned for a proposal that would exceed Config.MaxUncommitted, and while a group of two
	// voters changes its members. The caller should try again after the next Advance that applies an entry.
	errBusy = errors.New("replicate: too many bytes are proposed and not yet applied")
	// ErrInstalling is returned by Install while an earlier checkpoint is being
	// installed, or when an Advance is due.
	ErrInstalling = errors.New("replicate: another checkpoint is being installed")
	// errFailed is returned by a Node that has failed. The failure is permanent; the error wraps its reason.
	errFailed = errors.New("replicate: the group has failed on this broker")
	// errState is returned by New when log, hard state and checkpoint contradict one
	// another: this member has lost something that it promised to keep.
	errState = errors.New("replicate: the log and the checkpoint contradict each other")
)

// Node is one member of one group. Only the loop that owns the Node may call its methods. Any
// goroutine may read from the Node's Ring.
//
// The Node itself passes events to raft, and handles raft's Ready. Each other job has a part with its own state. No part
// knows the Node, changes raft's state, or fails the Node.
type Node struct {
	view
	config Config

	// started is set by the first Advance, in which a group's only member campaigns.
	started bool
	// dirty is true if raft may have a Ready to handle.
	dirty bool
	// readies holds the Ready values that were taken from raft and are not handled yet.
	readies []raft.Ready
	// If noElectionTimeout is set, a tick never starts an election.
	noElectionTimeout bool

	// uncommitted counts the payload bytes that were proposed since this member became leader, and are not yet applied.
	uncommitted uint64
	// proposedEarly counts those of the proposed entries that may be applied before their fsync (MarkEarly).
	proposedEarly int
	// appliedBytes is how many bytes the current Advance has applied.
	appliedBytes uint64
	history      History    // Invariant: it is not empty, and ends in the term of applied.
	hidden       *hiddenEnd // nil unless raft sees only a part of the log: see hidden.go

	writer    logWriter
	outbox    *Outbox
	fence     fence
	promise   promise
	contacts  contacts
	changes   MemberChanges
	quorums   quorums
	reads     readRequests
	landmarks landmarks
	transfers Transfers
}

// New creates a member from its log. The first Advance applies the entries that follow Config.Applied
// and are known to be committed. If the group has no other member, this one campaigns in that Advance,
// since no other member could lead.
//
// Errors: errConfig, errState, or an error from the log.
func New(config Config) (node *Node, err error) {
	if err := config.validate(); err != nil {
		return nil, err
	}
	floor, last := config.Log.Bounds(config.Group)
	known, err := readTerms(floor, last, func(index uint64) (uint64, error) {
		return config.Log.Term(config.Group, index)
	})
	if err != nil {
		return nil, fmt.Errorf("replicate: read the terms of group %d: %w", config.Group, err)
	}
	hidden, promised := hideEnd(&config, &known)
	stored, _ := config.Log.HardState(config.Group)
	state, err := initialState(stored, config.Applied, &known)
	if err != nil {
		return nil, fmt.Errorf("group %d: %w", config.Group, err)
	}
	n := &Node{
		view:    view{id: config.ID, hardState: state, applied: config.Applied, intendedCopies: config.Copies},
		config:  config,
		dirty:   true,
		history: config.History.orOnly(config.Applied),
		hidden:  hidden,
	}
	n.storage = &storage{
		group: config.Group, log: config.Log, ring: newRing(config.Recent, config.OnRecent),
		terms: known, state: state, members: config.Members.clone(),
	}
	n.connectParts(stored, promised)
	// New doesn't search the log for its last landmark, so the last entry counts as one. An index that is too high
	// is safe.
	n.landmarks.assumeAtEnd()
	defer n.recoverRaft(&err)
	n.raft, err = raft.NewRawNode(config.raft(n.storage))
	return n, err
}

// connectParts creates the Node's parts, each with the others that it needs. stored is the log's hard state.
func (n *Node) connectParts(stored HardState, promised entry.Position) {
	c, v, s := &n.config, &n.view, n.storage
	s.pacer = pacer{feeder: c.Feeder, ring: s.ring, sizes: &s.sizes, applied: &v.applied}
	n.writer = logWriter{group: c.Group, log: c.Log, notify: c.Notify, terms: &s.terms, logged: stored}
	// The stored term may be a fence that was set before the restart.
	n.fence = fence{view: v, writer: &n.writer, term: stored.Term}
	n.promise = promise{view: v, end: promised}
	n.contacts = contacts{view: v, last: map[uint64]contact{}}
	n.changes = MemberChanges{view: v}
	n.quorums = quorums{view: v, writer: &n.writer, fence: &n.fence, contacts: &n.contacts, changes: &n.changes}
	n.quorums.collect = n.quorums.collectMatch
	n.landmarks = landmarks{terms: &s.terms, promise: &n.promise, isLandmark: c.IsLandmark}
	n.outbox = newOutbox(c, v, &n.contacts, &n.changes)
	n.transfers = Transfers{view: v, contacts: &n.contacts, distant: &n.outbox.distant, sending: map[uint64]uint64{}}
}

// initialState returns the hard state with which raft starts.
//   - The stored commit index may be lower than the checkpoint, which covers only
//     committed entries. The commit index may also be higher than the last entry, if the log lost a
//     tail that was not synced.
//   - The stored term may be lower than the last entry's term, after a crash between writing the
//     entry and writing the term. In that case the member has neither responded nor voted in the
//     last entry's term, so it can safely adopt that term and clear its vote.
func initialState(stored HardState, applied entry.Position, known *terms) (HardState, error) {
	floor, last := known.floor(), known.end()
	if applied.Index < floor.Index || applied.Index > last.Index || applied.Term != known.at(applied.Index) {
		return HardState{}, fmt.Errorf("%w: the checkpoint ends at %v, the log holds %v to %v", errState, applied, floor, last)
	}
	if stored.Term < last.Term {
		stored.Term, stored.Vote = last.Term, raft.None
	}
	stored.Commit = max(min(stored.Commit, last.Index), applied.Index)
	return stored, nil
}

// Propose appends the payload to the group's log as one entry, and returns the entry's index. It
// copies the payload once. The Apply callback gets the entry when it is committed. ConfirmedIndex says
// when the entry has reached an ack quorum. If this member loses its leadership before then, another
// entry may get that index.
//
// Errors: ErrNotLeader, errBusy, errFailed.
func (n *Node) Propose(payload []byte) (index uint64, err error) {
	if n.err != nil {
		return 0, n.err
	}
	if n.role != Leader {
		return 0, ErrNotLeader
	}
	if n.isBusyFor(len(payload)) {
		return 0, errBusy
	}
	defer n.recoverRaft(&err)
	if err := n.raft.Propose(payload); err != nil {
		return 0, n.refusal(err)
	}
	n.uncommitted += uint64(len(payload))
	n.proposed++
	n.dirty = true
	return n.lastProposed(), nil
}

// Accepts reports whether Propose would take a payload of this size now.
func (n *Node) Accepts(size int) bool { return n.leads() && !n.Transferring() && !n.isBusyFor(size) }

func (n *Node) isBusyFor(size int) bool {
	// The limit doesn't apply while nothing is uncommitted, or a payload above MaxUncommitted could never be
	// proposed.
	isFull := n.uncommitted > 0 && n.uncommitted+uint64(size) > n.config.MaxUncommitted
	return isFull || n.changes.mayLoseSecondVoter() // A group of two voters is changing its members.
}

// refusal returns the error for a proposal that raft dropped.
func (n *Node) refusal(err error) error {
	if !errors.Is(err, raft.ErrProposalDropped) {
		return err
	}
	// A leader that is not handing over drops a proposal when it reaches raft's own limit on uncommitted bytes.
	if status := n.raft.BasicStatus(); status.RaftState == raft.StateLeader && status.LeadTransferee == raft.None {
		return errBusy
	}
	return ErrNotLeader
}

// Step takes a message from another member. From then on, the Node owns the memory of the payloads in
// the message's entries.
//
// Errors: errMessage for an invalid message, errFailed. A late or obsolete message is not an error.
func (n *Node) Step(message *raftpb.Message) (err error) {
	if n.err != nil {
		return n.err
	}
	// A member that has discarded its log ignores some messages until it has caught up: see Config.Promised.
	if message != nil && n.promise.isBrokenBy(message) {
		return nil
	}
	if err := checkMessage(message, n.id); err != nil {
		return err
	}
	if err := checkForLoss(&n.view, message); err != nil {
		return n.fail(err)
	}
	if n.fence.refuses(message) || n.writer.pending.awaitsSame(message, &n.storage.terms) {
		return nil
	}
	n.limitCommit(message)
	n.contacts.note(message)
	n.outbox.acks.noteIncoming(message)
	// This context marks a response that a mirror has sent without a heartbeat: see AskLeader.
	if message.GetType() == raftpb.MsgHeartbeatResp && string(message.GetContext()) == unsolicitedContext {
		message.Context = nil // raft would parse any context as a read number.
	}
	defer n.recoverRaft(&err)
	n.dirty = true
	err = n.raft.Step(message)
	// raft has ignored an obsolete message, such as the response of a removed member.
	if errors.Is(err, raft.ErrStepPeerNotFound) || errors.Is(err, raft.ErrProposalDropped) {
		return nil
	}
	return err
}

// Checkpointed records that the log's floor (the position of its checkpoint) was
// raised to the given position. Entries below the floor are no longer sent to mirrors.
//
// REQUIRES: the entry at that position was applied.
func (n *Node) Checkpointed(at entry.Position) {
	if at.Index > n.storage.terms.floor().Index {
		n.storage.terms.raise(at)
		n.storage.sizes.raise(at.Index)
	}
}

// Ring returns the cache of the group's recent entries.
func (n *Node) Ring() *Ring { return n.storage.ring }

// InFlight returns how many entries were handed to the log and are not durable yet.
func (n *Node) InFlight() int { return n.writer.pending.entries }

// Role is a member's role in its group.
type Role uint8

// The roles, as raft names them.
const (
	Follower Role = iota
	PreCandidate
	Candidate
	Leader
)

var roleNames = [...]string{"follower", "pre-candidate", "candidate", "leader"}

// String returns the role's name.
func (r Role) String() string { return roleNames[r] }

func roleOf(state raft.StateType) Role {
	switch state {
	case raft.StateLeader:
		return Leader
	case raft.StateCandidate:
		return Candidate
	case raft.StatePreCandidate:
		return PreCandidate
	default:
		return Follower
	}
}

// Status is a member's view of its group as of the last Advance.
type Status struct {
	Role Role
	// Leader is the raft id of the leader, 0 when none is known.
	Leader uint64
	Term   uint64
	// Commit is the index up to which entries are committed.
	Commit uint64
	// Applied is the last entry that was applied. Last is the last entry that was handed to
	// the log.
	Applied, Last entry.Position
	// Floor is the index up to which entries are no longer kept.
	Floor uint64
	// InFlightWrites, InFlightEntries and InFlightBytes count the data that was handed to the log and is
	// not durable yet.
	InFlightWrites, InFlightEntries int
	InFlightBytes                   uint64
	// Uncommitted counts the payload bytes that this member has proposed and not yet applied.
	Uncommitted uint64
	// Err is why the Node failed, or nil. A failed Node reports itself as a Follower without a
	// leader.
	Err error
}

// Status returns this member's view of its group. It allocates nothing.
func (n *Node) Status() Status {
	s := Status{
		Role: n.role, Leader: n.leader, Term: n.hardState.Term, Commit: n.hardState.Commit,
		Applied: n.applied, Last: n.storage.terms.end(), Floor: n.storage.terms.floor().Index,
		InFlightWrites: n.writer.pending.len(), InFlightEntries: n.writer.pending.entries, InFlightBytes: n.writer.pending.bytes,
		Uncommitted: n.uncommitted, Err: n.err,
	}
	if n.err != nil {
		s.Role, s.Leader = Follower, raft.None
	}
	return s
}

// fail stops the Node permanently. The first reason is kept.
func (n *Node) fail(reason error) error {
	if n.err == nil {
		n.err = fmt.Errorf("%w: group %d: %w", errFailed, n.config.Group, reason)
		n.outbox.messages = nil
	}
	return n.err
}

// recoverRaft turns a panic in raft into a failure of this Node. raft panics if the log returns an
// error, or if a message contradicts the log. raft's state is undefined afterwards, so a failed Node
// never calls raft again. Other panics propagate.
func (n *Node) recoverRaft(err *error) {
	switch reason := recover().(type) {
	case nil:
	case unreadable:
		*err = n.fail(reason.error)
	case contradiction:
		*err = n.fail(reason)
	default:
		panic(reason)
	}
}
