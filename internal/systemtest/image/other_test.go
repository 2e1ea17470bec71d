//go:build !linux

package image

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
)

func TestTheImage(t *testing.T) {
	systemtest.Suite(t)
	systemtest.Impossible(t, "this system is not Linux")
}
