package backlog

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

func TestARefusedMessageLeavesItsSourceOnlyIfTheTargetsGroupHasKeptIt(t *testing.T) {
	target := &topology.Queue{Arguments: amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "dead"}}
	for kept, want := range map[uint64]bool{0: false, 1: true} {
		a := arrival{result: queue.OpResult{Code: queue.Full, N: kept}}
		if got := a.isDeadLetter(target); got != want {
			t.Errorf("BROKEN PROMISE: %d queues keep the message, and it counts as a dead letter: %t", kept, got)
		}
	}
}
