package membership

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// memoryQueueGrace is how long a broker may be unreachable before its in-memory queues are
	// deleted. There is no grace period if the broker's process is known to have exited.
	memoryQueueGrace = 2 * time.Second
	// deleteTimeout is how long the topology's leader waits for such a deletion before it checks
	// whether the broker is back.
	deleteTimeout = time.Second
	// refusalTimeout is the dial timeout in Member.hasEnded.
	refusalTimeout = 200 * time.Millisecond
)

// DeleteMemoryQueues deletes the in-memory queues of an unreachable broker, and ends the pending
// requests for those queues. If the broker comes back first, the method returns without deleting, so
// a broker that was briefly cut off keeps its queues.
//
// Only the topology's leader deletes the queues, because any other broker may merely have lost its own
// link to the unreachable broker. Nothing is deleted while any broker can still reach the queues' broker.
// Nothing is deleted without a majority either: the deletion would commit only after the missing
// brokers had returned, and those brokers would still have their queues.
func (m *Member) DeleteMemoryQueues(name string) {
	for lost, gone := time.Now(), false; !m.Cluster.Trusted(name); {
		if m.Cluster.LacksMajority(entry.Topology) { // Restart the grace period: the unreachable broker may reconnect just after the majority is back.
			lost, gone = time.Now(), false
		}
		gone = gone || time.Since(lost) >= memoryQueueGrace || m.hasEnded(name)
		if gone && !m.Cluster.Lives(name) && !m.Cluster.LacksMajority(entry.Topology) {
			if !m.Metadata.HasMemoryQueues(name) {
				m.Gateways.Get(m.Layout.VolatileGroup(name)).GiveUp()
				return
			}
			if leader, _ := m.Gateways.Get(entry.Topology).Known(); leader == m.name {
				ctx, cancel := context.WithTimeout(m.Life.Context(), deleteTimeout)
				_ = m.Metadata.DeleteMemoryQueues(ctx, name, 0) // The loop retries.
				cancel()
			}
		}
		if base.Sleep(m.Life.Context(), raftgroup.TickInterval) != nil {
			return
		}
	}
}

// hasEnded reports whether a broker's backbone address refuses connections. A refusal shows that
// the process has exited, rather than being merely unreachable or paused.
func (m *Member) hasEnded(name string) bool {
	if m.Link.Config().NATS != "" {
		return false
	}
	conn, err := net.DialTimeout("tcp", m.Cluster.Address(name), refusalTimeout)
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
