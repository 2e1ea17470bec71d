//go:build !linux

package storagetest

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
)

func TestConfirmedMessagesSurviveAFullDisk(t *testing.T) {
	systemtest.Impossible(t, "simulating a full device needs Linux loop devices")
}
