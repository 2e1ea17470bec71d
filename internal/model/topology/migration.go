package topology

import (
	"maps"
	"slices"
)

// A migration is stored as parameters of MigrationComponent that belong to no vhost. Parameters does
// not list them, so they appear in no answer of the API, no export and no backup. One parameter is the
// record, which has an owner and defines the migration's link. One holds the fence. The others are
// called values here.

// The names of two parameters of a migration.
const (
	MigrationRecord = "record"
	migrationFence  = "fence"
)

// MigrationFence is a random text that identifies a migration. It keeps a late write of one migration
// out of the next migration.
type MigrationFence string

func migrationKey(name string) parameterKey { return parameterKey{MigrationComponent, name} }

// Migration returns the record of the migration. The value is "" if there is no migration.
func (s *State) Migration() Parameter {
	stored := s.migration[migrationKey(MigrationRecord)]
	return Parameter{Component: MigrationComponent, Name: MigrationRecord, Value: stored.value, Owner: stored.owner}
}

// MigrationFence returns "" if there is no migration.
func (s *State) MigrationFence() MigrationFence {
	return MigrationFence(s.MigrationValue(migrationFence))
}

// MigrationValue returns "" if the migration has no value of that name.
func (s *State) MigrationValue(name string) string { return s.migration[migrationKey(name)].value }

// MigrationValues returns all values of the migration by name.
func (s *State) MigrationValues() map[string]string {
	values := make(map[string]string, len(s.migration))
	for key, stored := range s.migration {
		if key.name != MigrationRecord && key.name != migrationFence {
			values[key.name] = stored.value
		}
	}
	return values
}

type swapMigration struct {
	fence             MigrationFence
	old, value, owner string
}

func (o swapMigration) apply(s *State, _ *Effects) OpResult {
	stored := s.migration[migrationKey(MigrationRecord)]
	switch {
	case stored.value != o.old || (o.old != "" && s.MigrationFence() != o.fence):
		return OpResult{Code: Missing, Name: MigrationRecord}
	case o.value == "":
		clear(s.migration)
	case o.fence == "":
		return OpResult{Code: Invalid, Name: MigrationRecord}
	case o.owner != "" && s.Actor(o.owner) == nil:
		return OpResult{Code: NoUser, Name: o.owner}
	default:
		stored.value = o.value
		if o.owner != "" && o.owner != stored.owner {
			stored.owner, stored.revision = o.owner, s.applied
		}
		s.migration[migrationKey(MigrationRecord)] = stored
		s.migration[migrationKey(migrationFence)] = storedParameter{value: string(o.fence)}
	}
	s.links.definitions++
	return OpResult{}
}

// AppendSwapMigration replaces the record of the migration. The result is Missing unless the record
// has the value old, which is "" for a new migration. An empty value deletes the migration with all
// its values. An empty owner keeps the present owner.
func AppendSwapMigration(dst []byte, fence MigrationFence, old, value, owner string) []byte {
	return appendTexts(append(dst, byte(opSwapMigration)), string(fence), old, value, owner)
}

type putMigrationValue struct {
	fence       MigrationFence
	name, value string
}

// apply leaves LinksVersion alone, so that a change of the counts makes no broker plan its links again.
func (o putMigrationValue) apply(s *State, _ *Effects) OpResult {
	switch {
	case o.fence == "" || o.fence != s.MigrationFence():
		return OpResult{Code: Missing, Name: o.name}
	case o.name == MigrationRecord || o.name == migrationFence || !validName(o.name):
		return OpResult{Code: Invalid, Name: o.name}
	case o.value == "":
		delete(s.migration, migrationKey(o.name))
	default:
		s.migration[migrationKey(o.name)] = storedParameter{value: o.value}
	}
	return OpResult{}
}

// AppendPutMigrationValue stores a value of the migration, or deletes it if the value is "". The
// result is Missing if the fence is not the migration's.
func AppendPutMigrationValue(dst []byte, fence MigrationFence, name, value string) []byte {
	return appendTexts(append(dst, byte(opPutMigrationValue)), string(fence), name, value)
}

// checkpointMigration writes the parameters of the migration.
func (s *State) checkpointMigration(w *checkpointWriter) {
	if len(s.migration) == 0 {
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
