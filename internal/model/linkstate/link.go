// Package linkstate records which broker runs each link: a shovel, a federation link, a move or the migration. It is
// part of the topology's state: package topology carries its changes in the log, and no other package may change a
// State.
package linkstate

import "cmp"

// These are the kinds of links.
const (
	ShovelLink    = "shovel"
	ExchangeLink  = "exchange" // a federated exchange
	QueueLink     = "queue"    // a federated queue
	MoveLink      = "move"
	MigrationLink = "migration"
)

// LinkID identifies a link: a shovel, a federation link, a move or the migration.
type LinkID struct {
	Vhost string
	Kind  string
	// Name is the name of the shovel, the move, or the federated exchange or queue.
	Name string
	// Upstream is the upstream's name for a federation link, and "" for other kinds.
	Upstream string
}

// Compare orders links by vhost, kind, name and upstream.
func (id LinkID) Compare(other LinkID) int {
	return cmp.Or(cmp.Compare(id.Vhost, other.Vhost), cmp.Compare(id.Kind, other.Kind),
		cmp.Compare(id.Name, other.Name), cmp.Compare(id.Upstream, other.Upstream))
}

// Assignment says which broker may run a link. It outlives the link's definition, even the link's
// vhost, until the broker has stopped the link.
type Assignment struct {
	Broker string
	// Number is the index of the entry that wrote the assignment. A new number restarts the link.
	Number uint64
	// Revoked tells the broker to stop the link, and then to delete the assignment.
	Revoked bool
}
