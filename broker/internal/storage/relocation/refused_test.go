package relocation

import (
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// A group commits a submission with a former epoch, but skips its ops. So only the result tells the carrier.
func TestACarrierRemovesNothingAfterARefusedEpoch(t *testing.T) {
	for epoch, isTaken := range map[uint64]bool{5: false, 6: true} {
		synctest.Test(t, func(t *testing.T) {
			c := newIdleCarrier(t)
			c.queue.Epoch = epoch
			var metadata fixedTopology
			c.config.View(func(s *topology.State) { metadata.state = s })
			c.to = startGroup(t, c.queue.Group, metadata)
			ops := queue.AppendCreate(raftgroup.TakeOps(), c.queue.ID, queue.Settings{})
			_, err := c.to.SubmitAndWait(t.Context(), queue.AppendUnseal(ops, c.queue.ID, 6))
			testsupport.Must(t, err)

			removed := false
			testsupport.Must(t, c.submit(t.Context(), c.takeOps(), 1, func() { removed = true }))
			synctest.Wait()
			if removed != isTaken || c.hasFailed() == isTaken {
				t.Fatalf("BROKEN PROMISE: the new group has the epoch 6, and the carrier of %d removes its message: %v", epoch, removed)
			}
			if err := c.apply(t.Context(), c.to, c.takeOps()); (err == nil) != isTaken {
				t.Errorf("a step in the epoch %d returns %v, want an error only for a former epoch", epoch, err)
			}
		})
	}
}
