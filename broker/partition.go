package broker

import (
	"context"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/internal/base"
)

// A broker without a majority can't serve its clients, and a consumer would take that for an empty queue. So the
// broker warns the Go SDK, which then looks for a ready broker. With Config.PauseMinority it also sends all clients
// away, as a drain does. Only the reach of other brokers counts, so an election has no effect.

const (
	// partitionPoll is how often a broker checks its majority while another broker is unreachable.
	partitionPoll = 250 * time.Millisecond
	// partitionPolls is the number of checks in a row after which a broker acts. It counts checks instead of
	// time, because a pause of this process gives the other brokers no chance to reconnect.
	partitionPolls = int(lifecycle.PartitionTimeout / partitionPoll)
	// partitionWarning is the time between two warnings to the Go SDK, which depends on it.
	partitionWarning = time.Second
)

// checkMajoritySoon wakes watchPartition.
func (b *Broker) checkMajoritySoon() {
	select {
	case b.majorityInDoubt <- struct{}{}:
	default:
	}
}

// watchPartition runs until ctx ends. It has no timer while all brokers are reachable.
func (b *Broker) watchPartition(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-b.majorityInDoubt:
		}
		for b.awaitPartition(ctx) {
			b.sitOutPartition(ctx)
		}
	}
}

// awaitPartition returns true once the majority has been missing for lifecycle.PartitionTimeout. It returns false
// when all brokers are reachable, or ctx has ended.
func (b *Broker) awaitPartition(ctx context.Context) bool {
	isAway := func(p peers.PeerInfo) bool { return !p.Up }
	for polls := 0; base.Sleep(ctx, partitionPoll) == nil; {
		switch {
		case b.life.Ready() && b.life.Partitioned() != nil:
			polls++
		case slices.ContainsFunc(b.cluster.Health.Peers(), isAway):
			polls = 0
		default:
			return false
		}
		if polls >= partitionPolls {
			return true
		}
	}
	return false
}

// sitOutPartition returns when the broker serves its clients again, or ctx has ended.
func (b *Broker) sitOutPartition(ctx context.Context) {
	why := b.life.Partitioned()
	switch {
	case why == nil:
	case b.config.PauseMinority:
		b.pauseClients(ctx, why)
	default:
		b.logger.Warn("this broker is partitioned, and keeps its clients waiting: --pause-minority would send them away", "err", why)
		b.warnClients(ctx)
	}
}

// warnClients warns the Go SDK until the majority is back, or ctx ends.
func (b *Broker) warnClients(ctx context.Context) {
	for b.life.Partitioned() != nil {
		b.messaging.WarnOfPartition()
		if base.Sleep(ctx, partitionWarning) != nil {
			return
		}
	}
	b.logger.Info("this broker has a majority again")
}

// pauseClients keeps all clients away until the broker is back, or ctx ends.
func (b *Broker) pauseClients(ctx context.Context, why error) {
	b.logger.Warn("this broker is partitioned: it closes its clients' connections, and refuses new ones until it is back", "err", why)
	if err := b.operations.PauseClients(why); err != nil {
		b.logger.Warn("can't close a port for clients", "err", err)
	}
	for hasFailed := false; base.Sleep(ctx, partitionPoll) == nil; {
		if !b.hasCaughtUp(ctx) {
			continue
		}
		err := b.operations.ResumeClients()
		if err == nil {
			b.logger.Info("this broker has a majority again, and accepts clients")
			return
		}
		if !hasFailed {
			b.logger.Error("can't open a port for clients again: the broker keeps trying", "err", err)
		}
		hasFailed = true
	}
}

// hasCaughtUp reports whether this broker has a majority, and the topology's changes that it has missed.
// Without those, it would refuse newer users, and answer 404 for newer queues.
func (b *Broker) hasCaughtUp(ctx context.Context) bool {
	if b.life.Partitioned() != nil {
		return false
	}
	ctx, cancel := b.life.CallContext(ctx)
	defer cancel()
	return b.metadata.CatchUp(ctx) == nil
}
