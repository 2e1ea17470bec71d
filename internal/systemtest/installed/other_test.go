//go:build !linux

package installed

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
)

func TestThePackageOnThisMachine(t *testing.T) {
	if *released == "" {
		t.Skip("skipped: make installed runs it")
	}
	systemtest.Impossible(t, "this is no Debian")
}
