package apitypes

import "time"

// Event is an entry in the history of changes.
type Event struct {
	ID      uint64    `json:"id"` // the same on all brokers; later events have higher ids
	Time    time.Time `json:"time"`
	Kind    string    `json:"kind"` // such as "queue.deleted"
	Vhost   string    `json:"vhost"`
	Name    string    `json:"name"`
	Details string    `json:"details"`
	// User and Address are "" if the broker has acted by itself, or if the viewer may not see them.
	User    string `json:"user"`
	Address string `json:"address"`
	Via     string `json:"via"` // a protocol, or the broker's reason, such as "expiry"
	Node    string `json:"node"`
}

// Events is a part of the history of changes.
type Events struct {
	Items []Event `json:"items"` // newest first
	More  bool    `json:"more"`  // older events match too
	// Last is the id of the cluster's newest event. A client that follows the history asks next for the events
	// after this id.
	Last uint64 `json:"last"`
	// Missed counts the events in the searched range that the history no longer has.
	Missed uint64 `json:"missed"`
}
