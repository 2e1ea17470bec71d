package topology

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/migrationstate"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// Migration owns the progress of a live migration from another broker, such as RabbitMQ. A migration has three
// parts:
//   - Its record defines it, and is stored as a parameter. The migration runs with the rights of the record's owner.
//   - Its values are named texts that hold its progress, such as the counts of moved messages.
//   - Its fence is a random id. Each op names the fence, so a late op of one migration can't change the next one.
type Migration struct {
	progress migrationstate.State
	registry *Registry // only read, to check whether a queue was deleted (twins.go)
}

// Migration returns the progress of the migration, which is empty if none runs.
func (s *State) Migration() *Migration { return &s.migration }

// Fence returns the migration's random id, or "" if there is no migration. It has nothing to do with this package's
// type Fence.
func (m *Migration) Fence() migrationstate.Fence { return m.progress.Fence }

// Value returns the migration's value of that name, or "".
func (m *Migration) Value(name string) string { return m.progress.Value(name) }

// Values returns all values of the migration by name.
func (m *Migration) Values() map[string]string { return maps.Collect(m.progress.Values()) }

type swapMigration struct {
	fence migrationstate.Fence
	old   string // the expected record; "" begins a migration
	value string // the new record; "" deletes the migration
	owner string
}

func (o swapMigration) apply(s *State, _ *Effects) OpResult {
	switch {
	case s.parameters.MigrationRecord().Value != o.old || (o.old != "" && s.migration.Fence() != o.fence):
		// The op is late: the record has changed, or belongs to another migration.
		return OpResult{Code: Missing, Name: migrationstate.RecordName}
	case o.value == "":
		s.parameters.DeleteMigrationRecord()
		s.migration.progress = migrationstate.State{}
	case o.fence == "":
		return OpResult{Code: Invalid, Name: migrationstate.RecordName}
	case o.owner != "" && s.users.Actor(o.owner) == nil:
		return OpResult{Code: NoUser, Name: o.owner}
	default:
		s.parameters.PutMigrationRecord(o.value, o.owner, s.applied)
		s.migration.progress.Fence = o.fence
	}
	s.linkDefinitions++ // The migration runs as a link, so the brokers must plan their links again.
	return OpResult{}
}

// AppendSwapMigration replaces the record of the migration. The result is Missing unless the present record equals
// the parameter "old", which is empty for a new migration. An existing migration must also have the given fence.
// The parameter "value" is the new record; an empty one deletes the migration with all its values. An empty owner
// keeps the present owner.
func AppendSwapMigration(dst []byte, fence migrationstate.Fence, old, value, owner string) []byte {
	return varint.AppendTexts(append(dst, byte(opSwapMigration)), string(fence), old, value, owner)
}

type putMigrationValue struct {
	fence       migrationstate.Fence
	name, value string
}

// apply doesn't raise s.linkDefinitions, as a change of the record does. Otherwise each new count would make all
// brokers plan their links again.
func (o putMigrationValue) apply(s *State, _ *Effects) OpResult {
	switch {
	case !s.migration.progress.Admits(o.fence):
		return OpResult{Code: Missing, Name: o.name}
	case migrationstate.IsReserved(o.name) || !objects.ValidName(o.name): // "record" and "fence" are reserved.
		return OpResult{Code: Invalid, Name: o.name}
	}
	s.migration.progress.Put(o.name, o.value)
	return OpResult{}
}

// AppendPutMigrationValue stores a value of the migration, or deletes it if the value is "". The
// result is Missing if the fence is not the migration's.
func AppendPutMigrationValue(dst []byte, fence migrationstate.Fence, name, value string) []byte {
	return varint.AppendTexts(append(dst, byte(opPutMigrationValue)), string(fence), name, value)
}

// checkpoint writes the record and the values of the migration.
func (m *Migration) checkpoint(w *checkpointWriter, all *parameters.State) {
	if m.progress.Fence == "" {
		return
	}
	record, fence, values := all.MigrationRecord(), m.Fence(), m.Values()
	w.record(AppendSwapMigration(w.op, fence, "", record.Value, ""))
	// A record with an owner also has a revision: the index of the log entry that stored the owner. The op above
	// can't carry that number, so a second op stores both the owner and the revision.
	if record.Owner != "" {
		w.record(appendOwnedParameter(w.op, &record, all.Revision(record)))
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		w.record(AppendPutMigrationValue(w.op, fence, name, values[name]))
	}
}
