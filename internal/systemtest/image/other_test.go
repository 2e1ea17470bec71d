//go:build !linux

package image

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestTheImage(t *testing.T) {
	systemtest.Suite(t)
	testsupport.Impossible(t, "this system is not Linux")
}
