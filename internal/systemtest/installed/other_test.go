//go:build !linux

package installed

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
)

func TestThePackageOnThisMachine(t *testing.T) {
	if *released == "" {
		t.Skip("skipped: run this test with make installed")
	}
	systemtest.Impossible(t, "this system is not Debian")
}
