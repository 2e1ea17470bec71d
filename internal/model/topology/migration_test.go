package topology

import (
	"maps"
	"testing"
)

func TestAMigrationChangesOnlyFromItsLatestState(t *testing.T) {
	d := newLinkDriver(t)
	listed := len(d.state.Parameters().All())
	d.do(AppendSwapMigration(nil, "f", "", "first", "ann"))
	revision := d.state.Parameters().Revision(d.state.Parameters().MigrationRecord())
	d.do(AppendSwapMigration(nil, "f", "first", "second", ""))
	version := d.state.LinksVersion()
	d.do(AppendPutMigrationValue(nil, "f", "count", "1"))
	if d.state.LinksVersion() != version {
		t.Error("a count changed the version of the links, want no new plan")
	}
	late := AppendSwapMigration(AppendSwapMigration(nil, "g", "", "rival", "ann"), "f", "first", "outdated", "")
	d.apply(AppendPutMigrationValue(late, "g", "count", "2"))
	d.restart()
	got, values := d.state.Parameters().MigrationRecord(), d.state.Migration().Values()
	if got.Value != "second" || got.Owner != "ann" || d.state.Parameters().Revision(got) != revision || !maps.Equal(values, map[string]string{"count": "1"}) {
		t.Errorf("got the record %+v and the values %v, want ann's second record with its first revision, and the count 1", got, values)
	}
	if extracted, _ := d.state.Extract(Selection{}); extracted.Parameters().MigrationRecord().Value != "" || len(d.state.Parameters().All()) != listed {
		t.Error("a backup or the list of parameters has the migration, want it hidden")
	}
	d.state.Survive(sampleMembers(7))
	d.restart()
	if d.state.Parameters().MigrationRecord().Owner != "" || d.state.Parameters().MigrationRecord().Value != "second" {
		t.Errorf("after a recovery the record is %+v, want it without an owner", d.state.Parameters().MigrationRecord())
	}
	d.do(AppendSwapMigration(nil, "f", "second", "", ""))
	if d.state.Migration().Fence() != "" || len(d.state.Migration().Values()) > 0 {
		t.Error("values outlive their migration, want none")
	}
}
