package admin

import "time"

// Cluster is one broker's view of the members and of leader changes. A standalone broker is a
// cluster of one.
type Cluster struct {
	Name string
	ID   uint64 // drawn at random when the cluster was made
	// AckQuorum is the default: "majority", "leader", "all" or a number.
	AckQuorum string
	// FormatLevel is the level of the formats that the brokers write; see topology.FormatLevel.
	FormatLevel uint64
	Copies      int // how many brokers should have each queue group
	Brokers     []Broker
	// Promotions holds the most recent leader changes, oldest first.
	Promotions []Promotion
	// PromotionsTotal counts the leader changes that this broker has seen since its start.
	// PromotionsUnclean counts the changes that may have lost a confirmed message.
	PromotionsTotal, PromotionsUnclean uint64
	QueuesMoving                       int // queues that are moving to another group
}

// Broker is a member of the cluster.
type Broker struct {
	Name    string
	Address string // backbone address; "" for a standalone broker
	// Number identifies the broker and is never reused. State is its membership state; see
	// topology.Members. They are 0 and "" before format level 1.
	Number uint64
	State  string
	// Leaves is set if the broker will be removed once it is drained.
	Leaves bool
	// Up is set if the broker is reachable and takes part in the cluster.
	Up bool
	// Since is the time when this broker last saw Up change.
	Since time.Time
	// DataLost is set if the broker came back without its data and is kept out.
	DataLost bool
	// DeadLink names a link to the broker that stays closed although the broker is alive, or is "".
	DeadLink string
	// Detour names the broker that relays messages because the direct path is cut, or is "".
	Detour string
	// Alarm names the resource that the broker is low on, or is "". An alarm blocks publishers at all
	// brokers.
	Alarm string
}

// Shares describes how the groups are spread over the brokers.
type Shares struct {
	Brokers map[string]Share
	// Moves counts the moves of queue group copies, pending or in progress, that remain until every
	// broker has its share.
	Moves int
}

// Share describes one broker's share of the groups.
type Share struct {
	// Copies counts the queue groups that the broker has a copy of. CopiesAhead is the count after
	// all copies have moved.
	Copies, CopiesAhead int
	// Leads counts the groups that the broker leads, including the topology.
	Leads int
	// MayStop is set if the broker can be stopped safely. It leads no group, and each of its groups
	// has a majority of other members that are reachable, caught up and not drained.
	MayStop bool
}

// RoleNone is the role of a broker that has no copy of a group.
const RoleNone = "none"

// Group is one replicated log as this broker sees it.
type Group struct {
	ID                    uint32
	Role                  string   // "leader", "follower", "candidate", "learner", RoleNone
	Leader                string   // name of the leading broker, "" if unknown
	Preferred             string   // the preferred leader
	Members               []string // the brokers that have a copy, Preferred first
	MovesFrom, MovesTo    []string // the members that are giving up their copy, and those getting one
	Fixed                 bool     // an operator chose the members
	Term                  uint64
	Commit, Applied, Last uint64 // indexes
	// LastTerm is the term of the last entry.
	LastTerm uint64
	// Floor is the index up to which entries are no longer kept.
	Floor uint64
	// Lag is the number of entries by which this broker is behind the leader's last reported index.
	Lag uint64
	// Latency is the recent latency of entries that this broker wrote as leader.
	Latency time.Duration
	// Mirrors describes the other members. It is nil unless this broker leads the group.
	Mirrors []Mirror
}

// Mirror is the leader's view of another member of a group.
type Mirror struct {
	Name  string
	Match uint64 // index up to which its disk has the leader's log
	Lag   uint64 // entries that it lacks
	Heard bool   // it responded recently
	// Behind is set if the mirror needs entries that are no longer kept, and waits for a checkpoint.
	Behind bool
}

// Promotion is one change of a group's leader.
type Promotion struct {
	Group  uint32
	When   time.Time
	From   string // "" if none was known
	To     string
	Term   uint64
	Reason string // "silent", "gone", "handed over", …
	// Clean is false if too few members reported their position for the ack quorum in use. A
	// confirmed message may then be lost.
	Clean      bool
	Leaderless time.Duration // time since the previous leader was last heard
	// Positions holds the log positions that were compared, best first. It is empty for a transfer.
	Positions []CandidatePosition
}

// CandidatePosition is the position of one member in a promotion.
type CandidatePosition struct {
	Broker      string
	Term, Index uint64
	Fenced      bool // the member promised to accept nothing more from older leaders
	Ineligible  bool // its log hung, or it was being stopped
}

// Opening holds the settings that let other brokers join a standalone broker.
type Opening struct {
	// Backbone is the address for other brokers. Secret is the cluster's shared secret.
	Backbone, Secret string
	// Copies is the number of copies of each queue, and Groups the number of queue groups. 0 means
	// the default for clusters.
	Copies, Groups int
}
