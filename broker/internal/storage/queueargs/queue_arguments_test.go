package queueargs

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestAQueuesLocatorIsReadFromItsArguments(t *testing.T) {
	for arguments, want := range map[[2]any]any{
		{nil, nil}: nil, {"balanced", nil}: "balanced", {nil, "min-masters"}: "min-masters", {nil, "client-local"}: "client-local",
		{nil, "random"}: "random", {nil, "elsewhere"}: nil, {nil, int32(1)}: nil,
	} {
		if got := LeaderLocator(&topology.Queue{Arguments: amqp.Table{"x-queue-leader-locator": arguments[0], "x-queue-master-locator": arguments[1]}}); got != want {
			t.Errorf("with the leader and master locators %v, LeaderLocator = %v, want %v", arguments, got, want)
		}
	}
}
