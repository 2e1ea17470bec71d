package messaging

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// A queue may move to another group while clients use it: see package grouping. The gateways let consumers, acks and
// requests follow it (gateway.Moves), so a connection goes on using the group that it has looked up.
//
// Only publishes need more, because they are routed to groups before they are submitted. A move's hold sets the queue's
// field Next. Connections then:
//   - keep back their publishes to the queue while the hold lasts (submitter.AwaitRelocation);
//   - report when they have submitted all publishes that they routed before the hold (Service.AwaitFlushed).

// relocationRecheck is how long a connection waits for a relocation before it looks the queue up
// again, in case the queue was deleted meanwhile.
const relocationRecheck = 50 * time.Millisecond

// AwaitFlushed waits until all connections have submitted the publishes that they routed while Metadata.Relocations
// was below the given value, or until ctx ends. That counter rises at each step of a relocation.
func (s *Service) AwaitFlushed(ctx context.Context, count uint64) {
	for _, c := range s.connections.unsorted() {
		isDone := func() bool { return c.submitter.hasFlushed(count) || c.State() == Ended }
		if base.Await(ctx, c.cpu.flushed.Next, isDone) != nil {
			return
		}
	}
}
