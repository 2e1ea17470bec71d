package replicate

import (
	"errors"
	"fmt"
	"log/slog"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// A tick lasts 50 ms.
	ticksPerSecond = 20
	heartbeatTick  = 1
	electionTick   = 20 // A fallback: package elect detects a lost leader sooner.
	// leaseTicks is how long after a mirror's response the leader assumes that the mirror has not voted for another
	// member (see Node.HoldsLease). That is 150 to 200 ms, depending on when in a tick the response arrives. A mirror
	// may vote once it has not heard from its leader for the LeaderTimeout of package elect (300 ms), so the
	// assumption ends at least two heartbeats earlier.
	leaseTicks = 4

	defaultRecent            = 16 << 20
	defaultMaxUncommitted    = 64 << 20
	defaultMaxMessage        = 1 << 20
	defaultMaxApply          = 1 << 20
	defaultMaxInflight       = 16 << 20
	defaultInflightCount     = 256
	defaultRetainReachable   = 1 << 30
	defaultRetainUnreachable = 64 << 20
	defaultRetainFollower    = 4 << 20
)

// Config configures a Node. Group, ID, Voters, Log and Notify are required. Transport is required if
// there is more than one voter. A limit of 0 selects its default. The "owner" is the code that creates the Node, and
// calls it from one loop.
type Config struct {
	// Group identifies the group, and with it the group's log entries and state machine.
	Group entry.GroupID
	// ID is this member's raft id: the incarnation of the broker's data
	// directory. An id whose log was lost must never be used again. A log that was discarded on purpose is
	// different: see Promised.
	ID uint64
	// Voters are the raft ids that the group was formed with.
	Voters []uint64
	// Copies is the intended number of members; 0 means the number of voters. While a member is being
	// replaced there may be fewer voters. Quorums are still based on Copies, so confirmed entries are
	// stored as safely as with all members.
	Copies int
	// Members is the group's configuration at the position Config.Applied. The owner stores the
	// configuration with the checkpoint. If this field is empty, Config.Voters is used.
	Members Members
	// History lists where the group's latest terms began, up to the position Config.Applied. It may be empty.
	History History
	// Promised is the position at which this member's earlier log ended, if that log was discarded. The member has
	// acknowledged those entries under the same id, so others may still rely on them. Until its new log reaches
	// that position, the member does not lead and does not vote for a candidate whose log ends before that
	// position.
	Promised entry.Position
	// Damaged is the index of the first entry after Applied that the log can't read, or 0: see hidden.go.
	//
	// REQUIRES, unless it is 0: the log's commit index is below it. The log's term is above each term in which this
	// member has acknowledged entries, because a leader of such a term would never send them again.
	Damaged uint64
	// KeepPromise must store a position durably, as Promised for later starts. It is called once, before a leader
	// overwrites the entries from Damaged on. It may be nil if Damaged is 0.
	KeepPromise func(entry.Position) error
	// Log keeps the group's entries and hard state.
	Log Log
	// Transport carries messages to the other members.
	Transport Transport
	// Notify receives the completion of each write, in order, on the log's goroutine. Notify must not
	// block for long and must not call the Node. Instead it posts the completion to the owner's loop,
	// which calls Node.Completed. A completion covers all earlier ones, so an owner may keep only the
	// newest.
	Notify func(Completion)
	// Applied is the position of the last entry that the state machine's checkpoint includes. Later
	// entries are applied again.
	Applied entry.Position

	// If PiggybackCommits is set, a leader sends a new commit index with the next entries, or at the
	// next tick at the latest. SendCommits sends the commit index at once.
	PiggybackCommits bool
	// If LazyAppends and PiggybackCommits are set, a leader batches small entries for the mirrors that
	// are not needed for a commit. The owner sends the entries with SendDelayed. See lazy_append.go.
	LazyAppends bool
	// IsSlow reports whether a mirror is known to be much slower than the others. The leader then delays no other
	// mirror's entries on the assumption that this one will commit them. It may be nil. See also RetainFrom.
	IsSlow func(id uint64) bool
	// IsLandmark selects the entries whose latest index Node.LastLandmark reports: see landmark.go. It may be nil
	// if nobody calls that method.
	IsLandmark func(payload []byte) bool
	// CommitLimit is for a standby, which must not apply all that is committed. It returns the highest commit index
	// that this member accepts from its leader: see commit_limit.go. It may be nil.
	CommitLimit func() uint64
	// HasRoom reports whether the connection to a member at another site takes more entries now: see distant.go.
	HasRoom func(id uint64) bool
	// Feeder reads entries for mirrors that are far behind. If it is nil, the Node reads their entries
	// from the Log on the owner's loop, as for any other mirror.
	Feeder Feeder

	// Recent bounds the memory for recent entries, across all groups that share it. By default the
	// group gets its own 16 MiB.
	Recent *Budget
	// OnRecent is called from Advance when the recent entries take more memory than an idle group may keep. The owner
	// calls ForgetRecent a few seconds later. If OnRecent is nil, entries stay until newer entries evict them.
	OnRecent func()
	// MaxUncommitted bounds the payload bytes that are proposed but not yet applied. Beyond this bound,
	// Propose returns errBusy. A single proposal may be of any size. 64 MiB by default.
	MaxUncommitted uint64
	// MaxApply bounds the payload bytes that are read and applied at once, and also the bytes that one
	// Advance applies. A larger entry is applied alone. 1 MiB by default.
	MaxApply uint64
	// MaxMessage bounds the payload bytes of one append to a mirror. A larger entry is
	// sent alone. 1 MiB by default.
	MaxMessage uint64
	// MaxInflight bounds the payload bytes in flight to one mirror. 16 MiB by
	// default.
	MaxInflight uint64
	// RetainReachable, RetainUnreachable and RetainFollower bound how many bytes of the log RetainFrom
	// retains. RetainReachable applies to a mirror that answers, so that the mirror can catch up under
	// load (1 GiB by default). RetainUnreachable applies to a mirror that does not answer (64 MiB).
	// RetainFollower applies while this member is a follower (4 MiB).
	RetainReachable, RetainUnreachable, RetainFollower uint64

	// Logger defaults to slog.Default.
	Logger *slog.Logger
}

// Log is the part of the broker's log that a group needs. All groups share the log, so
// each call names the group. Only the owner's loop calls it.
type Log interface {
	// Append hands entries to the log's writer, and also the hard state if that is not nil.
	//   - An entry at index i discards all older entries of the group from i on.
	//   - Entries and their payloads must not change afterwards.
	//   - The callback is called once the entries and the hard state are durable. Callbacks run in the
	//     order of the Append calls, on another goroutine and never from within Append.
	//   - If the log writes entries and hard state separately, the hard state goes first.
	//   - Append may block while too much data is waiting to be written.
	Append(group entry.GroupID, entries []Entry, state *HardState, done func(error))
	// Bounds returns the position of the checkpoint (the floor) and the position of the last
	// entry. They are equal if no entry follows the checkpoint, and zero if there never
	// was an entry.
	Bounds(group entry.GroupID) (floor, last entry.Position)
	// Term returns the term of the entry at an index. The index lies within the group's Bounds.
	Term(group entry.GroupID, index uint64) (uint64, error)
	// Read returns the entries from index lo on, up to but not including hi: as many as
	// fit into maxBytes of payload, and at least one. The payloads belong to the
	// caller. An entry can be read once its Append has called the callback.
	Read(group entry.GroupID, lo, hi, maxBytes uint64) ([]Entry, error)
	// HardState returns the last hard state that was appended, or false if there is none.
	HardState(group entry.GroupID) (HardState, bool)
}

// Entry is one raft entry as the log keeps it.
type Entry = entry.Entry

// HardState is the raft state that must survive a restart. Commit is advisory: it may lag.
type HardState = entry.HardState

// Transport carries messages to the other members of the group.
type Transport interface {
	// Send takes messages for delivery. The field To of each message names the receiving member.
	// Send must not block, must not keep the slice, and must not change a message. It may lose,
	// duplicate and reorder messages.
	Send(messages []*raftpb.Message)
}

// Completion says that a write is durable, or that the log has failed.
type Completion struct {
	Group entry.GroupID
	// Err is the log's error, which is final.
	Err error

	sequence uint64
}

// errConfig is returned by New for a Config that cannot work.
var errConfig = errors.New("replicate: bad configuration")

func (c *Config) validate() error {
	switch {
	case c.ID == raft.None || raft.IsLocalMsgTarget(c.ID):
		return fmt.Errorf("%w: raft id %d is reserved", errConfig, c.ID)
	case c.Log == nil:
		return fmt.Errorf("%w: Log is nil", errConfig)
	case c.Notify == nil:
		return fmt.Errorf("%w: Notify is nil", errConfig)
	}
	if c.Members.Empty() {
		c.Members = Members{Voters: c.Voters}
	}
	switch {
	case c.Transport == nil && !c.Members.sole(c.ID):
		return fmt.Errorf("%w: no transport to members %+v", errConfig, c.Members)
	case c.Members.Has(raft.None):
		return fmt.Errorf("%w: the members %+v include the id 0", errConfig, c.Members)
	}
	if c.Recent == nil {
		c.Recent = NewBudget(defaultRecent, defaultRecent)
	}
	if c.OnRecent == nil {
		c.OnRecent = func() {}
	}
	if c.IsSlow == nil {
		c.IsSlow = func(uint64) bool { return false }
	}
	setDefault(&c.MaxUncommitted, defaultMaxUncommitted)
	setDefault(&c.MaxApply, defaultMaxApply)
	setDefault(&c.MaxMessage, defaultMaxMessage)
	setDefault(&c.MaxInflight, defaultMaxInflight)
	setDefault(&c.RetainReachable, defaultRetainReachable)
	setDefault(&c.RetainUnreachable, defaultRetainUnreachable)
	setDefault(&c.RetainFollower, defaultRetainFollower)
	c.MaxInflight = max(c.MaxInflight, c.MaxMessage)
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	return nil
}

func setDefault(field *uint64, value uint64) {
	if *field == 0 {
		*field = value
	}
}

func (c *Config) raft(storage raft.Storage) *raft.Config {
	return &raft.Config{
		ID:                        c.ID,
		ElectionTick:              electionTick,
		HeartbeatTick:             heartbeatTick,
		Storage:                   storage,
		Applied:                   c.Applied.Index,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             c.MaxMessage,
		MaxCommittedSizePerReady:  c.MaxApply,
		MaxUncommittedEntriesSize: c.MaxUncommitted,
		MaxInflightMsgs:           defaultInflightCount,
		MaxInflightBytes:          c.MaxInflight,
		CheckQuorum:               true,
		PreVote:                   true,
		ReadOnlyOption:            raft.ReadOnlySafe,
		Logger:                    raftLogger{c.Logger.With("group", c.Group)},
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
	}
}
