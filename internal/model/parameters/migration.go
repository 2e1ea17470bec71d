package parameters

import "github.com/mirrormq/mirrormq/internal/model/migrationstate"

// A migration brings queues and messages over from another broker, and runs as a link. Its record defines that
// link, and names an owner: the user with whose rights the link runs. The record is a parameter of
// MigrationComponent that belongs to no vhost. State.All does not list the record, so it appears in no answer of
// the API, no export and no backup.

var migrationKey = parameterKey{MigrationComponent, migrationstate.RecordName}

// MigrationRecord returns the record of the migration. The value is "" if there is no migration.
func (s *State) MigrationRecord() Parameter {
	stored := s.migration[migrationKey]
	return Parameter{Component: MigrationComponent, Name: migrationstate.RecordName, Value: stored.Value, Owner: stored.Owner}
}

// PutMigrationRecord creates or replaces the record. An empty owner keeps the present owner. A new revision number
// restarts the link, so the record takes the given revision only if its owner changes.
func (s *State) PutMigrationRecord(value, owner string, revision uint64) {
	stored := s.migration[migrationKey]
	stored.Value = value
	if owner != "" && owner != stored.Owner {
		stored.Owner, stored.Revision = owner, revision
	}
	s.migration = table{migrationKey: stored}
}

// DeleteMigrationRecord deletes the record. It deletes the record's table too, so that a late State.Put fails
// instead of bringing the record back.
func (s *State) DeleteMigrationRecord() { s.migration = nil }
