package broker

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A broker without a majority can't serve its clients, and a consumer would take that for an empty queue. So the
// broker sends all clients away, as a drain does. Only the reach of other brokers counts, so an election has no effect.
// If it keeps them instead (see Config.pausesMinority), it warns the Go SDK, which then looks for a ready broker.
//
// A stalled broker (see package health) can't serve its clients either. It sends them away if the others can.

const (
	// partitionPoll is how often a broker checks its majority while another broker is unreachable.
	partitionPoll = 250 * time.Millisecond
	// partitionPolls is the number of checks in a row after which a broker acts. It counts checks instead of
	// time, because a pause of this process gives the other brokers no chance to reconnect.
	partitionPolls = int(lifecycle.PartitionTimeout / partitionPoll)
	// partitionWarning is the time between two warnings to the Go SDK, which depends on it.
	partitionWarning = time.Second
)

// partitionWatch owns the broker's reaction to a network partition or a stall: it warns the clients, or sends them away.
type partitionWatch struct {
	life            *lifecycle.State
	logger          *slog.Logger
	pausesMinority  func() bool
	majorityInDoubt wakeup
	peers           func() []peers.PeerInfo
	othersCanServe  func() bool
	catchUp         func(context.Context) error // waits until the topology is current
	warn            func()                      // warns the Go SDK
	clients         pausableClients
}

// pausableClients closes and reopens the broker for clients.
type pausableClients interface {
	PauseClients(why error) error
	ResumeClients() error
}

func (b *Broker) newPartitionWatch() *partitionWatch {
	return &partitionWatch{
		life: b.life, logger: b.logger, pausesMinority: b.config.pausesMinority(b.layout), majorityInDoubt: b.majorityInDoubt,
		peers: b.cluster.Overview.Peers, othersCanServe: b.cluster.Health.OthersCanServe,
		catchUp: b.metadata.CatchUp, warn: b.messaging.WarnOfPartition, clients: b.operations,
	}
}

// pausesMinority returns a function that reports whether this broker sends its clients away while it has no majority.
// By default it does so if the other brokers may have one. The other broker of two never has, so the clients would lose
// their exclusive queues, and gain nothing.
func (c Config) pausesMinority(layout *placement.Layout) func() bool {
	if pauses := c.PauseMinority; pauses != nil {
		return func() bool { return *pauses }
	}
	return func() bool { return len(layout.BrokersOf(entry.Topology)) > 2 }
}

// run watches the majority until ctx ends. It has no timer while all brokers are reachable, and this one is not stalled.
func (w *partitionWatch) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.majorityInDoubt:
		}
		for w.awaitTrouble(ctx) {
			w.outlastTrouble(ctx)
		}
	}
}

// awaitTrouble returns true once the majority has been missing for lifecycle.PartitionTimeout, or a stall must send the
// clients away. It returns false when all brokers are reachable and this one is not stalled, or ctx has ended.
func (w *partitionWatch) awaitTrouble(ctx context.Context) bool {
	isAway := func(p peers.PeerInfo) bool { return !p.Up }
	for polls := 0; base.Sleep(ctx, partitionPoll) == nil; {
		switch {
		case w.life.Ready() && w.life.Partitioned() != nil:
			polls++
		case w.life.Stalled() != nil && w.othersCanServe():
			return true
		case w.life.Stalled() != nil, slices.ContainsFunc(w.peers(), isAway):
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

// outlastTrouble returns when the broker serves its clients again, or ctx has ended.
func (w *partitionWatch) outlastTrouble(ctx context.Context) {
	why, stall := w.life.Partitioned(), w.life.Stalled()
	switch {
	case why == nil && stall == nil:
	case why == nil:
		w.logger.Warn("this broker is stalled: it closes its clients' connections, and refuses new ones until it has caught up", "err", stall)
		w.pauseClients(ctx, stall, "this broker has caught up, and accepts clients")
	case w.pausesMinority():
		w.logger.Warn("this broker is partitioned: it closes its clients' connections, and refuses new ones until it is back", "err", why)
		w.pauseClients(ctx, why, "this broker has a majority again, and accepts clients")
	default:
		w.logger.Warn("this broker is partitioned, and keeps its clients waiting", "err", why)
		w.warnClients(ctx)
	}
}

// warnClients warns the Go SDK until the majority is back, or ctx ends.
func (w *partitionWatch) warnClients(ctx context.Context) {
	for w.life.Partitioned() != nil {
		w.warn()
		if base.Sleep(ctx, partitionWarning) != nil {
			return
		}
	}
	w.logger.Info("this broker has a majority again")
}

// pauseClients keeps all clients away until the broker is back, or ctx ends. It logs "isBack" in the first case.
func (w *partitionWatch) pauseClients(ctx context.Context, why error, isBack string) {
	if err := w.clients.PauseClients(why); err != nil {
		w.logger.Warn("can't close a port for clients", "err", err)
	}
	for hasFailed := false; base.Sleep(ctx, partitionPoll) == nil; {
		if !w.hasCaughtUp(ctx) {
			continue
		}
		err := w.clients.ResumeClients()
		if err == nil {
			w.logger.Info(isBack)
			return
		}
		if !hasFailed {
			w.logger.Error("can't open a port for clients again: the broker keeps trying", "err", err)
		}
		hasFailed = true
	}
}

// hasCaughtUp reports whether this broker is not stalled, and has a majority and the topology's changes that it has missed.
// Without those, it would refuse newer users.
func (w *partitionWatch) hasCaughtUp(ctx context.Context) bool {
	if w.life.Partitioned() != nil || w.life.Stalled() != nil {
		return false
	}
	ctx, cancel := w.life.CallContext(ctx)
	defer cancel()
	return w.catchUp(ctx) == nil
}
