//go:build !linux

package image

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
)

func TestTheImage(t *testing.T) {
	if *binary == "" {
		t.Skip("skipped: run this test with make image")
	}
	systemtest.Impossible(t, "this system is not Linux")
}
