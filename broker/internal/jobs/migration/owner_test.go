package migration

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestAMigrationHasItsRightsOnlyWhileItsOwnerIsAnAdministrator(t *testing.T) {
	state := topology.New()
	apply := func(ops []byte) {
		index := state.Applied() + 1
		testsupport.Must(t, state.Apply(index, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, index, ops), new(topology.Effects)))
	}
	apply(topology.AppendRaiseFormatLevel(nil, topology.FormatLevel))
	apply(topology.AppendPutUser(nil, users.User{Name: "ann"}))
	apply(topology.AppendSwapMigration(nil, "f", "", "{}", "ann"))
	for _, tag := range []string{users.Administrator, "policymaker"} {
		apply(topology.AppendPutUser(nil, users.User{Name: "ann", Tags: []string{tag}}))
		if got := recordOf(state).hasRights; got != (tag == users.Administrator) {
			t.Errorf("with an owner that has the tag %s, the migration has its rights: %t", tag, got)
		}
	}
}
