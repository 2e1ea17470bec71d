package admin

import "time"

// Cluster is the brokers and the changes of leaders as one broker sees them. A
// broker alone is a cluster of one.
type Cluster struct {
	Name string
	ID   uint64 // drawn at random when the cluster was made
	// AckQuorum is the default: "majority", "leader", "all" or a number.
	AckQuorum string
	// FormatLevel is that of what the brokers write: see topology.FormatLevel.
	FormatLevel uint64
	Copies      int // how many brokers should have each queue group
	Brokers     []Broker
	// Promotions are the newest ones, oldest first.
	Promotions []Promotion
	// PromotionsTotal counts those that this broker has seen since its start,
	// PromotionsUnclean those of them that may have lost a confirmed message.
	PromotionsTotal, PromotionsUnclean uint64
	QueuesMoving                       int // to another group
}

// Broker is a member of the cluster.
type Broker struct {
	Name    string
	Address string // of its backbone, "" for a broker alone
	// Number is never another broker's, and State says how far it takes part: see
	// topology.Members. 0 and "" before format level 1.
	Number uint64
	State  string
	// Leaves says that it is removed once it is drained.
	Leaves bool
	// Up says that it can be reached, and takes part.
	Up bool
	// Since is when that changed last, as far as this broker has seen.
	Since time.Time
	// DataLost says that it has come back without its data, and is kept out.
	DataLost bool
	// DeadLink is the link to it that stays closed though it lives, "" for none.
	DeadLink string
	// Detour is the broker that passes messages on because the way to it is cut, "" for none.
	Detour string
	// Alarm is what it runs out of, "" for nothing: publishers are blocked at all
	// brokers meanwhile.
	Alarm string
}

// Shares are what the brokers have of the groups.
type Shares struct {
	Brokers map[string]Share
	// Moves is how many moves of queue groups there are until all brokers have their share,
	// those under way among them.
	Moves int
}

// Share is what a broker has of the groups.
type Share struct {
	// Copies is how many queue groups it has a copy of, CopiesAhead how many when nothing is
	// to move any more.
	Copies, CopiesAhead int
	// Leads is how many groups it leads, the topology among them.
	Leads int
	// MayStop says that nothing waits for it: it leads nothing, and each group that it has a copy
	// of has a majority without it that can be reached, has caught up and is not drained.
	MayStop bool
}

// RoleNone is the role of a broker that has no copy of a group.
const RoleNone = "none"

// Group is one replicated log as this broker sees it.
type Group struct {
	ID                    uint32
	Role                  string   // "leader", "follower", "candidate", "learner", RoleNone
	Leader                string   // name of the leading broker, "" if unknown
	Preferred             string   // the broker that is to lead it when all are well
	Members               []string // the brokers that have a copy, Preferred first
	MovesFrom, MovesTo    []string // those of them that give it up, and that are getting one
	Fixed                 bool     // an operator has chosen them
	Term                  uint64
	Commit, Applied, Last uint64 // indexes
	// LastTerm is the term of the last entry.
	LastTerm uint64
	// Floor is the index up to which entries are no longer kept.
	Floor uint64
	// Lag is how many entries this broker lacks of those that the leader told of
	// last.
	Lag uint64
	// Latency is how long entries that were written here as their leader took of late.
	Latency time.Duration
	// Mirrors are the other members, as the leader knows them; nil elsewhere.
	Mirrors []Mirror
}

// Mirror is what a group's leader knows of another member.
type Mirror struct {
	Name  string
	Match uint64 // index up to which its disk has the leader's log
	Lag   uint64 // entries that it lacks
	Heard bool   // it answered lately
	// Behind says that it needs entries that are no longer kept: it waits for a
	// checkpoint.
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
	// Clean is false where too few positions could be heard for the ack quorum in
	// use: a confirmed message may be lost.
	Clean      bool
	Leaderless time.Duration // since the last sign of life of the leader before
	// Positions are those that were compared, best first; none for a transfer.
	Positions []CandidatePosition
}

// CandidatePosition is the position of one member in a promotion.
type CandidatePosition struct {
	Broker      string
	Term, Index uint64
	Fenced      bool // it was a promise to take nothing more from older leaders
	Ineligible  bool // its log hung, or it was being stopped
}

// Opening says how others are to reach a broker that is alone.
type Opening struct {
	// Backbone is the address, and Secret what the brokers share.
	Backbone, Secret string
	// Copies is how many brokers are to have each queue, Groups the number of queue groups; 0 for the
	// usual of a cluster.
	Copies, Groups int
}
