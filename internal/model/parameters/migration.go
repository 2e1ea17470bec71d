package parameters

import "github.com/mirrormq/mirrormq/internal/model/migrationstate"

// A migration's record is a parameter of MigrationComponent that belongs to no vhost. It has an owner, and defines the
// migration's link. State.All does not list it, so it appears in no answer of the API, no export and no backup.

var migrationKey = parameterKey{MigrationComponent, migrationstate.RecordName}

// MigrationRecord returns the record of the migration. The value is "" if there is no migration.
func (s *State) MigrationRecord() Parameter {
	stored := s.migration[migrationKey]
	return Parameter{Component: MigrationComponent, Name: migrationstate.RecordName, Value: stored.Value, Owner: stored.Owner}
}

// PutMigrationRecord creates or replaces the record. An empty owner keeps the present one. Only a new owner gives the
// record the new revision.
func (s *State) PutMigrationRecord(value, owner string, revision uint64) {
	stored := s.migration[migrationKey]
	stored.Value = value
	if owner != "" && owner != stored.Owner {
		stored.Owner, stored.Revision = owner, revision
	}
	s.migration = table{migrationKey: stored}
}

// DeleteMigrationRecord deletes the record. State.Put can't bring it back.
func (s *State) DeleteMigrationRecord() { s.migration = nil }
