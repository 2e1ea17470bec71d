package apitypes

import (
	"encoding/json"
	"time"
)

// A migration brings definitions and messages from an old broker, such as RabbitMQ, to this cluster while clients
// keep working. The old broker and this cluster are its two sides. Each queue exists on both sides, and is
// "bridged": the migration carries its messages to the side that has consumers. At the end, one side is "drained":
// all its messages go to the other side, which stays in use. The drained side is the old broker, unless
// Migration.Back is set. For its own work, the migration declares "helper objects", whose names begin with
// "mirrormq.migration.".

// MigrationSource names the old broker, and holds the options of a migration. It is a MirrorMQ
// extension. It holds passwords, so no answer of the API contains it.
type MigrationSource struct {
	// URIs lists AMQP addresses of the old broker's nodes, with the query options of a shovel's URI.
	// Without URIs, only definitions are migrated.
	URIs []string `json:"uris,omitempty"`
	// API is the URL of the old broker's management API. If it is "", it is derived from the first URI.
	// If it is NoAPI, the migration uses AMQP alone. It may list the URLs of several nodes, with commas between.
	API string `json:"api,omitempty"`
	// Vhosts selects vhosts. The default is all vhosts.
	Vhosts []string `json:"vhosts,omitempty"`
	// Ordered names the queues that are bridged one way only, to keep their order. A name applies in every vhost.
	Ordered []string `json:"ordered,omitempty"`
	// Definitions is a definitions file of the old broker, and Queues lists names of its queues. AMQP can't list
	// queues, so a migration without the management API needs one of these two fields.
	Definitions json.RawMessage `json:"definitions,omitempty"`
	Queues      []string        `json:"queues,omitempty"`
	// QuietMillis is how long a side must have no clients before it is drained. The default is 10,000.
	// The other intervals of the migration are fractions of this time.
	QuietMillis int `json:"quiet_ms,omitempty"`
}

// NoAPI is the value of MigrationSource.API for an old broker without a management API.
const NoAPI = "none"

// The steps of a migration, in their order.
const (
	StepMake    = "make"    // the definitions are copied
	StepBridge  = "bridge"  // messages go to the side that has consumers
	StepDrain   = "drain"   // all messages go to the side that stays
	StepCompare = "compare" // the drained side must stay empty for a while
	StepReady   = "ready"   // the migration waits for the request to finish
	StepFinish  = "finish"  // the last drain runs, and the helper objects are removed
	StepDone    = "done"
	StepCancel  = "cancel" // the helper objects are removed, and then the migration is forgotten
)

// The command `mirrormq migrate` searches the API's texts for these phrases. The command and the broker may be of
// different releases, so the phrases must not change.
const (
	// LinkObstacle says that the migration can't finish, because a shovel or federation link of the old broker can't
	// be brought to this cluster. Migration.Waiting then begins with these words, and the error for a request to
	// finish contains them.
	LinkObstacle = "the finish can't take over"
	// ArrivesStopped occurs in an item of Migration.LeftOut that describes a link which was copied, but does not
	// run.
	ArrivesStopped = "it arrives stopped"
)

// Migration is the status of a migration. No field holds a password. Its texts hold names from the
// old broker, so a terminal must escape them.
type Migration struct {
	OldBroker OldBroker `json:"old_broker"`
	Vhosts    []string  `json:"vhosts"`
	// SomeVhosts is set if Vhosts is a selection, so that the old broker may have other vhosts.
	SomeVhosts  bool      `json:"some_vhosts,omitempty"`
	Ordered     []string  `json:"ordered,omitempty"`
	QuietMillis int       `json:"quiet_ms"`
	Owner       string    `json:"owner"` // the administrator whose rights the migration has
	Node        string    `json:"node"`  // the broker that runs the migration; "" if none
	Started     time.Time `json:"started"`

	Step      string    `json:"step"`
	StepSince time.Time `json:"step_since"`
	// Back is set while clients and messages return to the old broker.
	Back bool `json:"back"`
	// DrainRequested is set if the drain does not wait for clients to leave.
	DrainRequested bool `json:"drain_requested"`
	// Live is false if the figures come from the stored progress, and not from the running migration. Each queue
	// then has only its MigrationCounts.
	Live bool `json:"live"`
	// Waiting says what the step waits for, and Problem says why the migration can't work at present.
	Waiting string `json:"waiting,omitempty"`
	Problem string `json:"problem,omitempty"`
	// Warnings lists trouble that does not stop the migration.
	Warnings []string `json:"warnings,omitempty"`

	// Made counts the objects that StepMake has copied. LeftOut lists what that step left out, each with its
	// reason, and MoreLeftOut is the number of further objects, for which the list has no room.
	Made        MigrationTotals `json:"made"`
	LeftOut     []string        `json:"left_out,omitempty"`
	MoreLeftOut int             `json:"more_left_out,omitempty"`

	// Queues is sorted by vhost and name.
	Queues []MigrationQueue `json:"queues"`
	// ClientCount is the number of clients that have not moved yet, or -1 if that number is unknown.
	// They are at the old broker, or at this cluster if Back is set. Clients lists up to 100 of them.
	ClientCount int               `json:"client_count"`
	Clients     []MigrationClient `json:"clients,omitempty"`
}

// MigrationQueue holds the figures of a bridged queue. "There" is the old broker, and "here" is this
// cluster.
type MigrationQueue struct {
	Vhost string `json:"vhost"`
	Name  string `json:"name"`
	MigrationCounts
	// Checked is when the figures below were read. It is zero if they are unknown.
	Checked time.Time `json:"checked,omitzero"`
	There   uint64    `json:"there"` // ready messages
	Here    uint64    `json:"here"`
	// InFlight counts the messages that the bridge has taken from one side, and not yet acked on that side.
	InFlight uint64 `json:"in_flight"`
	// The numbers of consumers don't include the migration's own.
	ConsumersThere int `json:"consumers_there"`
	ConsumersHere  int `json:"consumers_here"`
	// Missing is set if the old broker has no such queue.
	Missing bool `json:"missing,omitempty"`
	// Problem says why the queue's messages can't pass.
	Problem string `json:"problem,omitempty"`
	// Full is set if that problem is a length limit on the side to which the messages go.
	Full bool `json:"full,omitempty"`
}

// MigrationCounts holds the counts of a bridged queue that the cluster stores.
type MigrationCounts struct {
	Moved    uint64 `json:"moved"`    // messages from the old broker to this cluster
	Returned uint64 `json:"returned"` // messages from this cluster to the old broker
	Twice    uint64 `json:"twice"`    // an upper bound of the duplicates that the bridge has caused
}

// MigrationClient is a connection that has not moved yet.
type MigrationClient struct {
	Name    string `json:"name,omitempty"` // the name that the client gave its connection
	User    string `json:"user"`
	Vhost   string `json:"vhost"`
	Address string `json:"address"`
}
