//go:build !linux

package installed

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestThePackageOnThisMachine(t *testing.T) {
	if *released == "" {
		t.Skip("skipped: run this test with make suite NAME=installed")
	}
	testsupport.Impossible(t, "this system is not Debian")
}
