package httpapi

import "time"

// Cluster is the cluster as the broker that answers sees it.
type Cluster struct {
	Name      string `json:"name"` // of the broker that answers
	AckQuorum string `json:"ack_quorum"`

	Brokers    []Broker       `json:"brokers"`
	Groups     []ClusterGroup `json:"groups"`
	Promotions []Promotion    `json:"promotions"` // newest first

	// Copies is how many brokers should have each queue group. Releases before 0.3.0 leave it out.
	Copies int `json:"copies,omitempty"`
	// MovesLeft is how many moves of queue groups there are until all brokers have their share.
	MovesLeft int `json:"moves_left"`
	// QueuesMoving is how many queues are on their way to another group: clients use them there, and what the former one
	// has of them follows.
	QueuesMoving int `json:"queues_moving"`

	FormatLevel       uint64 `json:"format_level"`
	PromotionsTotal   uint64 `json:"promotions_total"`
	PromotionsUnclean uint64 `json:"promotions_unclean"`
}

// Broker is a member of the cluster.
type Broker struct {
	Name    string    `json:"name"`
	Address string    `json:"address,omitempty"`
	Running bool      `json:"running"`
	Since   time.Time `json:"since"`
	// Number is never another broker's. State is joining, active, draining or removed. Neither is
	// there while brokers of release 0.1.0 take part.
	Number uint64 `json:"number,omitempty"`
	State  string `json:"state,omitempty"`
	// Leaves says that it is removed once it is drained.
	Leaves bool `json:"leaves,omitempty"`
	// Copies is how many queue groups it has a copy of, CopiesAhead how many when there are no moves
	// left. Leads is how many groups it leads, the topology among them.
	Copies      int `json:"copies"`
	CopiesAhead int `json:"copies_ahead"`
	Leads       int `json:"leads"`
	// MayStop says that the others go on at once without it: it leads nothing, and what it has a copy
	// of has a majority that has caught up among the others that are not drained.
	MayStop bool `json:"may_stop"`
	// DataLost says that it came back without its data and is kept out.
	DataLost bool `json:"data_lost,omitempty"`
	// DeadLink is why it isn't running for the broker that was asked, though it lives: this link
	// to it stays closed ("beats", "replication", "gateway", "transfer").
	DeadLink string `json:"dead_link,omitempty"`
	// Detour is the broker that passes messages on between it and the broker that was asked, while
	// the way between them is cut.
	Detour string `json:"detour,omitempty"`
	// Alarm is why it has the publishers of all brokers wait: "low on disk".
	Alarm string `json:"alarm,omitempty"`
}

// ClusterGroup is a group with those who have a copy of it.
type ClusterGroup struct {
	Group
	Kind      string   `json:"kind"` // topology or queues
	Preferred string   `json:"preferred_leader"`
	Members   []string `json:"members"` // the preferred leader first
	LastTerm  uint64   `json:"last_term"`
	Lag       uint64   `json:"lag"`
	Mirrors   []Mirror `json:"mirrors"` // empty where the group is led elsewhere
	Moves     *Move    `json:"moves,omitempty"`
	// Fixed says that an operator has chosen the members.
	Fixed bool `json:"fixed,omitempty"`
}

// Move is a queue group on its way: the brokers that give up their copy, and those that are getting one.
type Move struct {
	From []string `json:"from"`
	To   []string `json:"to"`
}

// Mirror is what a group's leader knows of another copy.
type Mirror struct {
	Name   string `json:"name"`
	Match  uint64 `json:"match"`
	Lag    uint64 `json:"lag"`
	Heard  bool   `json:"heard"`
	Behind bool   `json:"behind"`
}

// Promotion is one change of a group's leader.
type Promotion struct {
	Group      uint32     `json:"group"`
	When       time.Time  `json:"when"`
	From       string     `json:"from"`
	To         string     `json:"to"`
	Term       uint64     `json:"term"`
	Reason     string     `json:"reason"`
	Clean      bool       `json:"clean"`
	Leaderless float64    `json:"leaderless_ms"`
	Positions  []Position `json:"positions"` // best first
}

// Position is how far the log of one broker reached when a leader was chosen.
type Position struct {
	Broker  string `json:"broker"`
	Term    uint64 `json:"term"`
	Index   uint64 `json:"index"`
	Promise bool   `json:"promise"`
	Unfit   bool   `json:"unfit"`
}

// Transferred is the answer to POST /api/cluster/transfer: who leads the group now.
type Transferred struct {
	Group  uint32 `json:"group"`
	Leader string `json:"leader"`
}

// Member is the body of what is asked of one broker of the cluster, and the answer.
type Member struct {
	Broker string `json:"broker"`
}

// ClusterSettings is the body of POST /api/cluster/settings, and its answer: what is 0 stays as it is.
type ClusterSettings struct {
	Copies int `json:"copies,omitempty"`
	Groups int `json:"groups,omitempty"`
}

// GroupPlace is the body of POST /api/cluster/place, and its answer: the brokers that a queue group is to be on,
// the first of which leads it. Without brokers the cluster chooses them.
type GroupPlace struct {
	Group   uint32   `json:"group"`
	Brokers []string `json:"brokers"`
}

// QueueMove is the body of POST /api/cluster/move, and its answer: the group that a queue is to go to.
type QueueMove struct {
	Vhost string `json:"vhost"`
	Queue string `json:"queue"`
	Group uint32 `json:"group"`
}

// Opening is the body of POST /api/cluster/open: how others are to reach a broker that is alone. The answer has
// no secret.
type Opening struct {
	Backbone string `json:"backbone"`
	Secret   string `json:"cluster_secret,omitempty"`
	Copies   int    `json:"copies,omitempty"`
	Groups   int    `json:"groups,omitempty"`
}
