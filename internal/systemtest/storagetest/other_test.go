//go:build !linux

package storagetest

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestConfirmedMessagesSurviveAFullDisk(t *testing.T) {
	testsupport.Impossible(t, "simulating a full device needs Linux loop devices")
}
