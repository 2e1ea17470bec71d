package broker

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
)

const (
	// memoryQueueGrace is how long a broker may be unreachable before its in-memory queues are
	// deleted. There is no grace if its process is known to have exited.
	memoryQueueGrace = 2 * time.Second
	// deletePatience is how long the topology's leader waits for such a deletion before it checks
	// whether the broker is back.
	deletePatience = time.Second
	// refusalTimeout is the dial timeout of hasEnded.
	refusalTimeout = 200 * time.Millisecond
)

// deleteMemoryQueues deletes the in-memory queues of an unreachable broker, and ends the pending
// requests for them. It stops if the broker comes back, so a broker that was briefly cut off keeps
// its queues.
//
// Only the topology's leader deletes, because another broker may merely have lost its own link.
// Nothing is deleted while some broker still reaches the lost one. Nothing is deleted without a
// majority either: the deletion would commit just when the brokers are back with their queues.
func (b *Broker) deleteMemoryQueues(name string) {
	ticker := time.NewTicker(raftgroup.TickInterval)
	defer ticker.Stop()
	for lost, gone := time.Now(), false; !b.cluster.Trusted(name); {
		if b.cluster.LacksMajority(entry.Topology) { // Restart the grace: the broker may reconnect just after the others.
			lost, gone = time.Now(), false
		}
		gone = gone || time.Since(lost) >= memoryQueueGrace || b.hasEnded(name)
		if gone && !b.cluster.Lives(name) && !b.cluster.LacksMajority(entry.Topology) {
			if !b.metadata.HasMemoryQueues(name) {
				b.gateways.Get(b.layout.VolatileGroup(name)).GiveUp()
				return
			}
			if leader, _ := b.gateways.Get(entry.Topology).Known(); leader == b.config.Name {
				ctx, cancel := context.WithTimeout(b.context, deletePatience)
				_ = b.metadata.DeleteMemoryQueues(ctx, name, 0) // The loop retries.
				cancel()
			}
		}
		select {
		case <-ticker.C:
		case <-b.context.Done():
			return
		}
	}
}

// hasEnded reports whether a broker's backbone address refuses connections. A refusal shows that
// the process has exited, rather than being unreachable or paused.
func (b *Broker) hasEnded(name string) bool {
	if b.config.NATS != "" {
		return false
	}
	conn, err := net.DialTimeout("tcp", b.cluster.Address(name), refusalTimeout)
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
