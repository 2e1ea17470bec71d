package apitypes

import (
	"errors"
	"fmt"
	"time"
)

// Cluster is the responding broker's view of the cluster.
type Cluster struct {
	Name      string `json:"name"` // the responding broker's name
	AckQuorum string `json:"ack_quorum"`
	// Paused says that the responding broker keeps its clients away, because it is partitioned or stalled, or has
	// not yet resumed afterwards.
	Paused bool `json:"paused,omitempty"`

	Brokers    []Broker       `json:"brokers"`
	Groups     []ClusterGroup `json:"groups"`
	Promotions []Promotion    `json:"promotions"` // changes of groups' leaders, newest first

	// Replicas is how many brokers should have each queue group.
	Replicas int `json:"copies,omitempty"`
	// RebalancesLeft counts the replicas of queue groups that must still move to balance the cluster.
	RebalancesLeft int `json:"moves_left"`
	// QueuesRelocating counts the queues that are moving to another group.
	QueuesRelocating int `json:"queues_moving"`
	// QueuesMoved lists the latest moves that the cluster has chosen, newest first.
	QueuesMoved []MovedQueues `json:"queues_moved,omitempty"`
	// QueuesToSpread counts the queues that were declared apart from the others of their vhost. Spreading is set while
	// the cluster places the queues anew.
	QueuesToSpread int  `json:"queues_to_spread,omitempty"`
	Spreading      bool `json:"spreading,omitempty"`
	// GroupsBy is "cluster" if the number of groups grows with the number of brokers, and "operator" if an operator
	// chose it. It is absent if the cluster has recorded neither.
	GroupsBy string `json:"groups_by,omitempty"`
	// ZoneRisks lists the zones whose loss would stop a group.
	ZoneRisks []ZoneRisk `json:"zone_risks,omitempty"`
	// Lost is nil unless a queue group has no majority, although the cluster has one.
	Lost *LostGroups `json:"lost,omitempty"`
	// Upgrade is nil unless the format level is held, or is below that of the responding broker's release.
	Upgrade *Upgrade `json:"upgrade,omitempty"`
	Sites

	FormatLevel       uint64 `json:"format_level"`
	PromotionsTotal   uint64 `json:"promotions_total"`
	PromotionsUnclean uint64 `json:"promotions_unclean"` // those that may have lost a confirmed message

	ClusterName string `json:"-"`
	ID          uint64 `json:"-"` // chosen at random when the cluster was created
}

// MovedQueues describes a move of some queues, in words for people.
type MovedQueues struct {
	Time    time.Time `json:"time"`
	Vhost   string    `json:"vhost"`
	Queues  string    `json:"queues"`
	Details string    `json:"details"` // the groups, and the reason
}

// Upgrade says why the format level doesn't rise, and what waits for it.
type Upgrade struct {
	Held bool `json:"held"` // an operator holds the level
	// Brokers lists the brokers and standbys that are unreachable, or run an older release.
	Brokers []string `json:"brokers,omitempty"`
	// Features is empty if the cluster has the level of the responding broker's release.
	Features []string `json:"features,omitempty"`
}

// PermanentID returns the ID in the form that RabbitMQ's tools show.
func (c *Cluster) PermanentID() string { return fmt.Sprintf("mirrormq-cluster-id-%016x", c.ID) }

// Broker is a member of the cluster.
type Broker struct {
	Name    string    `json:"name"`
	Address string    `json:"address,omitempty"`
	Running bool      `json:"running"`
	Since   time.Time `json:"since"` // when the broker started, or was last seen to come up or go down
	// Number identifies the broker and is never reused. State is joining, active, draining or
	// removed. Both are absent at format level 0.
	Number uint64 `json:"number,omitempty"`
	State  string `json:"state,omitempty"`
	// Zone is the broker's failure domain, if it has one.
	Zone string `json:"zone,omitempty"`
	// The Leaves flag is set if the broker will be removed once it is drained, that is, once other brokers have
	// taken its replicas and leaderships.
	Leaves bool `json:"leaves,omitempty"`
	// Replicas counts the queue groups that the broker has a replica of. ReplicasAhead is what that count will be
	// after rebalancing. Leads counts the groups that the broker leads, including the topology.
	Replicas      int `json:"copies"`
	ReplicasAhead int `json:"copies_ahead"`
	Leads         int `json:"leads"`
	// MayStop is set if stopping the broker causes no interruption. For that, the broker must lead no
	// group. Also, in each of its groups, a majority of the members must be other brokers that are caught
	// up and not drained.
	MayStop bool `json:"may_stop"`
	// DataLost is set if the broker came back without its data and is excluded from the cluster.
	DataLost bool `json:"data_lost,omitempty"`
	// OtherCluster is set if the broker is excluded because it belongs to another cluster.
	OtherCluster bool `json:"other_cluster,omitempty"`
	// DeadLane names a lane that the responding broker can't open to this member: "beats", "replication", "gateway"
	// or "transfer". In that case Running is false, although the member is alive.
	DeadLane string `json:"dead_link,omitempty"`
	// Detour names the broker that relays messages while the direct path from the responding broker
	// to this broker is cut.
	Detour string `json:"detour,omitempty"`
	// Health is absent unless the broker is much slower than the others, or has been so lately.
	Health *Health `json:"health,omitempty"`
	// ClockAhead is how far the broker's wall clock is ahead of most brokers', in ms. It is absent up to 10 s.
	ClockAhead int64 `json:"clock_ahead,omitempty"`
	// Alarm says why this broker blocks publishers cluster-wide, such as "low on disk". See also Health.SitsOut.
	Alarm Alarm `json:"alarm,omitempty"`
	// AlarmKinds lists the causes in Alarm as fixed words, for programs that read the JSON.
	AlarmKinds []AlarmKind `json:"alarm_kinds,omitempty"`
}

// ClusterGroup is a group with its members.
type ClusterGroup struct {
	Group
	Kind      string     `json:"kind"` // topology or queues
	Preferred string     `json:"preferred_leader"`
	Members   []string   `json:"members"`   // the preferred leader first
	LastTerm  uint64     `json:"last_term"` // the term of this broker's last entry
	Lag       uint64     `json:"lag"`       // the entries by which this broker is behind the leader
	Mirrors   []Mirror   `json:"mirrors"`   // empty if another broker leads the group
	Rebalance *Rebalance `json:"moves,omitempty"`
	// Fixed is set if an operator has chosen the members.
	Fixed bool `json:"fixed,omitempty"`

	Floor   uint64        `json:"-"` // the index up to which entries are no longer kept
	Latency time.Duration `json:"-"` // recent latency of the entries that this broker wrote as leader
}

// Rebalance lists the brokers that are giving up their replica of a queue group, and those getting one.
type Rebalance struct {
	From []string `json:"from"`
	To   []string `json:"to"`
}

// Mirror is the leader's view of another replica of a group.
type Mirror struct {
	Name   string `json:"name"`
	Match  uint64 `json:"match"`  // the last index of the leader's log that the mirror has on disk
	Lag    uint64 `json:"lag"`    // the leader's entries after Match
	Heard  bool   `json:"heard"`  // the mirror responded recently
	Behind bool   `json:"behind"` // the mirror needs discarded entries, so it waits for a checkpoint
	// Learner is set while a new replica has no vote.
	Learner bool `json:"learner,omitempty"`
}

// Promotion is one change of a group's leader.
type Promotion struct {
	Group      uint32     `json:"group"`
	When       time.Time  `json:"when"`
	From       string     `json:"from"`
	To         string     `json:"to"`
	Term       uint64     `json:"term"`
	Reason     string     `json:"reason"`
	Clean      bool       `json:"clean"` // false if a confirmed message may have been lost
	Leaderless float64    `json:"leaderless_ms"`
	Positions  []Position `json:"positions"` // best first
}

// Position is one broker's log position at a leader election.
type Position struct {
	Broker  string `json:"broker"`
	Term    uint64 `json:"term"`
	Index   uint64 `json:"index"`
	Promise bool   `json:"promise"` // the broker accepts no more entries from older leaders
	Unfit   bool   `json:"unfit"`   // the broker was stopping, or its log was stalled
}

// Transferred is the response to POST /api/cluster/transfer. It names the new leader.
type Transferred struct {
	Group  uint32 `json:"group"`
	Leader string `json:"leader"`
}

// Member is the request and response for replacing, draining, undraining or removing a broker.
type Member struct {
	Broker string `json:"broker"`
}

// ClusterSettings is the request and response of POST /api/cluster/settings. Omitted settings stay
// unchanged.
type ClusterSettings struct {
	Replicas int `json:"copies,omitempty"`
	Groups   int `json:"groups,omitempty"`
}

// GroupPlace is the request and response of POST /api/cluster/place. It assigns a queue group to
// brokers, leader first. If Brokers is empty, the cluster chooses them.
type GroupPlace struct {
	Group   uint32   `json:"group"`
	Brokers []string `json:"brokers"`
}

// Relocation is the request and response of POST /api/cluster/move. Group is the queue's target
// group.
type Relocation struct {
	Vhost string `json:"vhost"`
	Queue string `json:"queue"`
	Group uint32 `json:"group"`
	// IsCopying is set in a response if the move has not ended yet.
	IsCopying bool `json:"copying,omitempty"`
}

// ErrStillCopying says that a queue's move has outlasted its request, and goes on.
var ErrStillCopying = errors.New("the queue's messages are still being copied")

// ErrElsewhere says that a request has done nothing, because its queue is changing its group or its leader.
var ErrElsewhere = errors.New("the queue is changing its group or its leader: try again")

// Opening is the request of POST /api/cluster/open, which lets other brokers join a standalone
// broker. The response repeats the request without the secret.
type Opening struct {
	Backbone string `json:"backbone"` // this broker's address for other brokers
	Secret   string `json:"cluster_secret,omitempty"`
	Replicas int    `json:"copies,omitempty"`
	Groups   int    `json:"groups,omitempty"`
}
