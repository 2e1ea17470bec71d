// Package parameters holds the JSON values that RabbitMQ's tools and plugins store, and the hidden ones that the
// brokers keep for their own work. It is part of the topology's state: package topology carries its changes in the
// log, and no other package may change a State.
package parameters

import (
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// Parameter is a value that RabbitMQ's tools and plugins store. Some parameters define links.
type Parameter struct {
	Vhost, Component, Name string // Vhost and Component are "" for a global parameter
	Value                  string // JSON
	// Owner names a user. The parameter's links run with that user's rights, and don't run without an
	// owner. Only topology.AppendPutOwnedParameter stores the owner, and deleting the user clears this field.
	Owner string
}

// These are the components of the parameters that define links. A component is the kind of a parameter. The last
// two are reserved for the brokers, although older releases let users store any component.
const (
	ShovelComponent      = "shovel"
	UpstreamComponent    = "federation-upstream"
	UpstreamSetComponent = "federation-upstream-set"
	RecordComponent      = "mirrormq-move"      // moves, shovels' positions and static shovels; see record.go
	MigrationComponent   = "mirrormq-migration" // see State.MigrationRecord
)

// ClusterName is the global parameter with the cluster's name, as text.
const ClusterName = "cluster_name"

// HeldFormatLevel is the global parameter with which an operator holds the cluster at a format level, so that an upgrade
// can be rolled back. It is a parameter because the release before the upgrade must be able to store it.
const HeldFormatLevel = "mirrormq_held_format_level"

// Key identifies the parameter.
func (p Parameter) Key() objects.Key {
	return objects.Key{Vhost: p.Vhost, Owner: p.Component, Name: p.Name}
}

// IsGlobal reports whether the parameter is cluster-wide.
func (p *Parameter) IsGlobal() bool { return p.Vhost == "" && p.Component == "" }

// IsLevelHold reports whether the parameter is HeldFormatLevel. The hold belongs to one cluster's upgrade, so neither
// definitions nor backups carry it to another cluster, or to a later day.
func (p *Parameter) IsLevelHold() bool { return p.IsGlobal() && p.Name == HeldFormatLevel }

// IsHidden reports whether the broker keeps the parameter for its own work. Lists, definitions and backups omit it.
func (p *Parameter) IsHidden() bool {
	return p.Component == RecordComponent || p.Component == traces.Component
}

// maxParameter limits the size of a parameter's value in bytes, because every broker keeps the value
// in memory.
const maxParameter = 64 << 10

// Check returns why p is invalid, or "" if it is valid.
func Check(p Parameter) string {
	if !objects.ValidName(p.Name) || len(p.Component) > objects.MaxName || len(p.Value) > maxParameter {
		return fmt.Sprintf("it needs a name of up to %d bytes, and a value of up to %d bytes", objects.MaxName, maxParameter)
	}
	return ""
}
