package datadir

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

func TestARepairReportsAFileThatItCanNotRead(t *testing.T) {
	d := Directory{memdisk.New(1).Mount(), "/"}
	testsupport.Must(t, d.Files.MkdirAll(d.pathOf(promisesFile), 0o700))
	if d.Repair(quiet) == nil {
		t.Error("the repair takes an unreadable file for an absent one, want an error")
	}
}
