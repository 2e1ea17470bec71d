package topology

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/migrationstate"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A migration's record is a parameter of MigrationComponent that belongs to no vhost. It has an owner, and defines the
// migration's link. Parameters does not list it, so it appears in no answer of the API, no export and no backup.
// Package migrationstate has the rest.

var migrationKey = parameterKey{MigrationComponent, migrationstate.RecordName}

// Migration returns the record of the migration. The value is "" if there is no migration.
func (s *State) Migration() Parameter {
	stored := s.migration[migrationKey]
	return Parameter{Component: MigrationComponent, Name: migrationstate.RecordName, Value: stored.value, Owner: stored.owner}
}

// MigrationFence returns "" if there is no migration.
func (s *State) MigrationFence() migrationstate.Fence { return s.progress.Fence }

// MigrationValue returns "" if the migration has no value of that name.
func (s *State) MigrationValue(name string) string { return s.progress.Value(name) }

// MigrationValues returns all values of the migration by name.
func (s *State) MigrationValues() map[string]string { return maps.Collect(s.progress.Values()) }

type swapMigration struct {
	fence             migrationstate.Fence
	old, value, owner string
}

func (o swapMigration) apply(s *State, _ *Effects) OpResult {
	stored := s.migration[migrationKey]
	switch {
	case stored.value != o.old || (o.old != "" && s.MigrationFence() != o.fence):
		return OpResult{Code: Missing, Name: migrationstate.RecordName}
	case o.value == "":
		clear(s.migration)
		s.progress = migrationstate.State{}
	case o.fence == "":
		return OpResult{Code: Invalid, Name: migrationstate.RecordName}
	case o.owner != "" && s.Actor(o.owner) == nil:
		return OpResult{Code: NoUser, Name: o.owner}
	default:
		stored.value = o.value
		if o.owner != "" && o.owner != stored.owner {
			stored.owner, stored.revision = o.owner, s.applied
		}
		s.migration[migrationKey] = stored
		s.progress.Fence = o.fence
	}
	s.links.definitions++
	return OpResult{}
}

// AppendSwapMigration replaces the record of the migration. The result is Missing unless the record
// has the value old, which is "" for a new migration. An empty value deletes the migration with all
// its values. An empty owner keeps the present owner.
func AppendSwapMigration(dst []byte, fence migrationstate.Fence, old, value, owner string) []byte {
	return varint.AppendTexts(append(dst, byte(opSwapMigration)), string(fence), old, value, owner)
}

type putMigrationValue struct {
	fence       migrationstate.Fence
	name, value string
}

// apply leaves LinksVersion alone, so that a change of the counts makes no broker plan its links again.
func (o putMigrationValue) apply(s *State, _ *Effects) OpResult {
	switch {
	case !s.progress.Admits(o.fence):
		return OpResult{Code: Missing, Name: o.name}
	case migrationstate.IsReserved(o.name) || !validName(o.name):
		return OpResult{Code: Invalid, Name: o.name}
	}
	s.progress.Put(o.name, o.value)
	return OpResult{}
}

// AppendPutMigrationValue stores a value of the migration, or deletes it if the value is "". The
// result is Missing if the fence is not the migration's.
func AppendPutMigrationValue(dst []byte, fence migrationstate.Fence, name, value string) []byte {
	return varint.AppendTexts(append(dst, byte(opPutMigrationValue)), string(fence), name, value)
}

// checkpointMigration writes the parameters of the migration.
func (s *State) checkpointMigration(w *checkpointWriter) {
	if s.progress.Fence == "" {
		return
	}
	record, fence, values := s.Migration(), s.MigrationFence(), s.MigrationValues()
	w.record(AppendSwapMigration(w.op, fence, "", record.Value, ""))
	if record.Owner != "" {
		w.record(appendOwnedParameter(w.op, &record, s.Revision(record)))
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		w.record(AppendPutMigrationValue(w.op, fence, name, values[name]))
	}
}
