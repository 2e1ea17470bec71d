package apitypes

import "time"

// Sites describes a cluster's standby site. It is zero for a cluster that has never had one.
type Sites struct {
	Standbys []Standby `json:"standbys,omitempty"`
	// StandbyRate limits what each broker sends to each standby, in bytes per second.
	StandbyRate int64 `json:"standby_rate,omitempty"`
	// Switching lists the brokers that still have their old role while the active and the standby site swap roles.
	Switching []string `json:"switching,omitempty"`
	// Takeovers lists the promotions of standbys, the latest first. A promotion stops all links, such as shovels,
	// and LinksStopped is set until an operator starts them.
	Takeovers    []Takeover `json:"takeovers,omitempty"`
	LinksStopped bool       `json:"links_stopped,omitempty"`
}

// Standby describes a broker of the standby site. If it is not running, the fields are from its last report.
type Standby struct {
	Name    string `json:"name"`
	Running bool   `json:"running"`
	// The standby has all messages that were confirmed before CompleteUpTo. Lag is the seconds since that time.
	// Both are absent if the standby has never caught up, or has not reported to this broker.
	CompleteUpTo time.Time `json:"complete_up_to,omitzero"`
	Lag          *float64  `json:"lag_seconds,omitempty"`
	CatchingUp   bool      `json:"catching_up"`
	// ReachesActive is true if the standby reaches a majority of the active site.
	ReachesActive bool  `json:"reaches_active_site"`
	Alarm         Alarm `json:"alarm,omitempty"`
	// Obstacle says why the active site lets CompleteUpTo stand still, if it has done so for some seconds.
	Obstacle string `json:"obstacle,omitempty"`
	// HoldsBackLevel is true if the format level can't rise, because the standby is away or runs an older release.
	HoldsBackLevel bool `json:"holds_back_format_level,omitempty"`
}

// Lags reports whether the standby's lag is unknown, or above a bound.
func (s *Standby) Lags(bound time.Duration) bool { return s.Lag == nil || *s.Lag > bound.Seconds() }

// AlarmingLag is the lag from which a standby needs an operator's attention.
const AlarmingLag = time.Minute

// Takeover describes the promotion of a standby.
type Takeover struct {
	Broker       string    `json:"broker"`
	At           time.Time `json:"at"`
	CompleteUpTo time.Time `json:"complete_up_to"`
	// From is the id of the former cluster. Indexes maps each group to the last log entry of that cluster whose
	// acks have counted.
	From    uint64            `json:"from_cluster,string"`
	Indexes map[uint32]uint64 `json:"indexes"`
	// Groups is ordered by id, and begins with the topology. It is absent for a promotion by release 0.6.0.
	Groups []TakenGroup `json:"groups,omitempty"`
}

// TakenGroup says how much of a group a promoted standby had.
type TakenGroup struct {
	ID uint32 `json:"id"`
	// The standby had all messages that the group has confirmed before CompleteUpTo.
	CompleteUpTo time.Time `json:"complete_up_to"`
	// Term and Index name the last log entry that the standby had.
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// PromoteRequest is the body of POST /api/cluster/promote.
type PromoteRequest struct {
	// DryRun only asks what the promotion would do.
	DryRun bool `json:"dry_run"`
	// Force promotes this standby even if another broker of the standby site doesn't answer.
	Force bool `json:"force"`
	// AbandonSite promotes this standby although it reaches a majority of the active site's brokers. One of that
	// site's groups must have stood still for 30 s.
	AbandonSite bool `json:"abandon_site,omitempty"`
}

// StandbyLimit is the body of POST /api/cluster/standby-limit.
type StandbyLimit struct {
	Rate *int64 `json:"rate"` // the new Sites.StandbyRate; 0 for no limit
}

// LeastStandbyRate is the lowest limit, in bytes per second.
const LeastStandbyRate = 64 << 10
