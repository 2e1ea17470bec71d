// Package migrationstate holds the progress of a live migration. It is part of the topology's state: package
// topology carries its changes in the log, and has the migration's record, which is a link's parameter. The
// broker's package migration gives the values their meaning.
package migrationstate

import (
	"iter"
	"maps"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Fence is a random text that identifies a migration. It keeps a late write of one migration out of the next one.
type Fence string

// RecordName is the name of the migration's parameter.
const RecordName = "record"

// IsReserved reports whether no value may have the name. All releases must refuse the same names.
func IsReserved(name string) bool { return name == RecordName || name == "fence" }

// State holds a migration's counts and notes. The zero value means that there is no migration.
type State struct {
	Fence  Fence
	values map[string]string
}

// Admits reports whether a write belongs to this migration.
func (s *State) Admits(f Fence) bool { return f != "" && f == s.Fence }

// Value returns "" if the migration has no value of that name.
func (s *State) Value(name string) string { return s.values[name] }

// Values yields all names and values, in any order.
func (s *State) Values() iter.Seq2[string, string] { return maps.All(s.values) }

// Put stores a value, or deletes it if it is "".
func (s *State) Put(name, value string) {
	if value == "" {
		delete(s.values, name)
	} else {
		base.Put(&s.values, name, value)
	}
}
