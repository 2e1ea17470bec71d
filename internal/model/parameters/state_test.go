package parameters

import (
	"errors"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestTheMigrationsRecordIsUnlistedAndStaysDeleted(t *testing.T) {
	s := New()
	s.PutMigrationRecord("1", "ann", 5)
	s.PutMigrationRecord("2", "", 6)
	record := s.MigrationRecord()
	if record.Value != "2" || record.Owner != "ann" || s.Revision(record) != 5 || len(s.All()) > 0 {
		t.Errorf("the record is %+v, want the value 2 with ann's revision 5, and in no list", record)
	}
	s.DeleteMigrationRecord()
	if err := s.Put(&record, Stored{Value: "3"}); !errors.Is(err, ErrNoVhost) {
		t.Errorf("a late write returns %v, want ErrNoVhost", err)
	}
}

func TestAParameterOutlivesItsOwnerButNotItsVhost(t *testing.T) {
	s, p := New(), &Parameter{Vhost: "v", Component: ShovelComponent, Name: "s"}
	s.AddVhost("v")
	testsupport.Must(t, s.Put(p, Stored{Value: "{}", Owner: "ann", Revision: 3}))
	s.Disown(func(owner string) bool { return owner == "ann" })
	if got, _ := s.Get(p); got != (Stored{Value: "{}"}) {
		t.Errorf("the parameter is %+v, want only its value", got)
	}
	s.DeleteVhost("v")
	if all := s.All(); len(all) > 0 {
		t.Errorf("the deleted vhost leaves %+v, want nothing", all)
	}
}
