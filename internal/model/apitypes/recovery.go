package apitypes

import "time"

// LostGroups tells an operator what to do about the queue groups that have no majority.
type LostGroups struct {
	Advice string `json:"advice"`
	// Command is the command line that Advice names for the case that the missing brokers are lost for good.
	Command string `json:"command"`
}

// RecoverRequest is the body of POST /api/cluster/recover.
type RecoverRequest struct {
	DryRun bool `json:"dry_run,omitempty"`
	// Force allows a recovery that has an objection.
	Force bool `json:"force,omitempty"`
	// Brokers limits the brokers whose data may be given up, usually to those that a dry run has shown. Nil allows all.
	Brokers []string `json:"brokers"`
}

// Recovery describes how the queue groups without a majority go on.
type Recovery struct {
	Groups []RecoveredGroup `json:"groups"`
	// GivenUp lists the brokers whose data directories never take part again.
	GivenUp []string `json:"given_up"`
	// Objection says how the groups might go on with a smaller loss. It is empty if they can't.
	Objection string `json:"objection,omitempty"`
}

// RecoveredGroup is a group that goes on from one broker.
type RecoveredGroup struct {
	ID     uint32 `json:"id"`
	Broker string `json:"broker"`
	// HasReplica is false if no running broker has an entry of the group. Its queues then go on empty.
	HasReplica bool `json:"has_copy"`
	// Replicas is the number of brokers that the group is placed on. With 1, it confirms messages on one disk.
	Replicas int `json:"copies"`
	// LastApplied is the time of the last entry that the broker knows to be committed.
	LastApplied time.Time `json:"last_applied,omitzero"`
	// Queues lists the group's queues and streams as "NAME in VHOST".
	Queues []string `json:"queues"`
}
