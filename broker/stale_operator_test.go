package broker_test

import (
	"context"
	"testing"
	"time"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// A broker that has missed a drain takes an undrain for needless. If it reported success, the other
// broker would stay drained. The same holds for a queue that has moved meanwhile.
func TestAStaleBrokerReportsNoFalseSuccessToAnOperator(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3)
	leader := c.PreferredLeader(entry.Topology)
	stale, drained := c.Others(leader)[0], c.Others(leader)[1]
	bt.DeclareQueue(t, bt.OpenChannel(t, bt.Dial(t, c.Address(stale))), "q", nil)
	group := bt.GroupOf(t, c.Brokers[stale], "q")
	isDraining := func() bool {
		return c.Brokers[leader].Metadata().Members().Named(drained).State == memberlist.Draining
	}

	c.dropRaftFrom(leader, stale)
	c.dropRaftFrom(drained, stale)
	c.Post(leader, "drain", map[string]string{"broker": drained}, 200)
	source := c.Brokers[stale].Source().Admin
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := source.Undrain(ctx, drained); err == nil && isDraining() {
		t.Errorf("%s reports that %s is undrained, which it is not", stale, drained)
	}
	ctx, cancel = context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := source.RelocateQueue(ctx, "/", "q", uint32(group)); err == nil {
		t.Errorf("%s reports that the queue is in group %d, which it can't know", stale, group)
	}

	c.acceptRaftFrom(leader, stale)
	c.acceptRaftFrom(drained, stale)
	c.Post(stale, "undrain", map[string]string{"broker": drained}, 200)
	if isDraining() {
		t.Errorf("%s is still drained after an undrain", drained)
	}
}
