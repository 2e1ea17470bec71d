package migration

import (
	"maps"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestTheNotesEndOnlyWithTheMigration(t *testing.T) {
	const fence, before, cancelled = "f", `{"step":"finish"}`, `{"step":"cancel"}`
	values := map[string]string{"count": "7", pieceName("limits", 0): "former limits"}
	for _, racing := range []bool{false, true} {
		s := topology.New()
		apply := func(ops []byte) {
			index := s.Applied() + 1
			testsupport.Must(t, s.Apply(index, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, index, ops), new(topology.Effects)))
		}
		apply(topology.AppendPutUser(nil, users.User{Name: "root"}))
		apply(appendValues(topology.AppendSwapMigration(nil, fence, "", before, "root"), fence, values))
		r := &record{stored: s.Parameters().MigrationRecord(), fence: fence}
		closing := closingOps(s, r)
		wantRecord, wantValues := encode(r), map[string]string{"count": "7"}
		if racing {
			apply(topology.AppendSwapMigration(nil, fence, before, cancelled, ""))
			wantRecord, wantValues = cancelled, values
		}
		apply(closing)
		if got := s.Parameters().MigrationRecord(); got.Value != wantRecord || got.Owner != "root" || !maps.Equal(s.Migration().Values(), wantValues) {
			t.Errorf("with a cancel: %t: got %+v with %v, want the record %s with %v", racing, got, s.Migration().Values(), wantRecord, wantValues)
		}
	}
}
