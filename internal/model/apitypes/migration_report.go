package apitypes

import "slices"

// MigrationReport says what a migration would bring from the old broker, and what it would not. It is
// a MirrorMQ extension. Its texts hold names from the old broker, so a terminal must escape them.
type MigrationReport struct {
	OldBroker OldBroker       `json:"old_broker"`
	Vhosts    []string        `json:"vhosts"`
	Comes     MigrationTotals `json:"comes"` // the objects and messages that would come to this cluster
	// Connections is the number of clients at the old broker, or -1 if that number is unknown.
	Connections int `json:"connections"`
	// Findings is sorted by level, in the order of the constants below.
	Findings []Finding `json:"findings"`
}

// Has reports whether the report has a finding of the given level.
func (r *MigrationReport) Has(level string) bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Level == level })
}

// OldBroker describes the source of a migration. It holds no secrets.
type OldBroker struct {
	Product     string `json:"product"` // such as "RabbitMQ" or "LavinMQ"
	Version     string `json:"version"`
	Service     string `json:"service,omitempty"` // "Amazon MQ" or "CloudAMQP"
	ClusterName string `json:"cluster_name,omitempty"`
	Nodes       int    `json:"nodes,omitempty"` // 0 if unknown
	URI         string `json:"uri,omitempty"`   // the AMQP address; "" if only the management API is used
	API         string `json:"api,omitempty"`   // the management API's URL; "" if only AMQP is used
	// NodesDown names the nodes that are down, or partitioned from others.
	NodesDown []string `json:"nodes_down,omitempty"`
}

// MigrationTotals counts the objects and messages that a migration would bring.
type MigrationTotals struct {
	Users     int    `json:"users"`
	Policies  int    `json:"policies"`
	Exchanges int    `json:"exchanges"`
	Queues    int    `json:"queues"`
	Bindings  int    `json:"bindings"`
	Messages  uint64 `json:"messages"`      // ready and unacked
	Bytes     uint64 `json:"message_bytes"` // of the bodies; 0 if unknown
}

// Finding is something that the user should know before a migration.
type Finding struct {
	Level  string `json:"level"`
	Topic  string `json:"topic"`  // a fixed word for scripts, such as "streams"
	Text   string `json:"text"`   // what was found, in whole sentences
	Advice string `json:"advice"` // what to do, in whole sentences
	// Objects names the affected queues, users or clients. More is the number of further objects.
	Objects []string `json:"objects,omitempty"`
	More    int      `json:"more,omitempty"`
}

// The levels of a finding.
const (
	FindingBlocker = "blocker"  // The migration can't work until the user has acted.
	FindingLeftOut = "left-out" // Something does not come along.
	FindingUnread  = "unread"   // The old broker did not show something, so the report is incomplete.
	FindingWarning = "warning"  // Something needs care during the migration.
	FindingNote    = "note"     // Something behaves differently.
)
