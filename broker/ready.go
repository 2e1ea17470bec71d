package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/broker/internal/node/upgrade"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// leaderTimeout is how long a starting broker waits for the leader of a queue group that has no
// majority. The timeout is long enough for brokers that are already running to connect to this one.
const leaderTimeout = 3 * time.Second

// startMoves starts the jobs that take queues to other groups.
func (b *Broker) startMoves() {
	mover := &grouping.Mover{
		Relocator: b.metadata.Relocator, Groups: &b.groups,
		Bodies: func(ctx context.Context) grouping.Bodies { return b.bodies.Reader(ctx, new(slots.Slot)) },
	}
	b.life.Run(mover.Run)
	b.life.Run(b.metadata.Storer.Run)
}

// partsToUpgrade returns the parts that bring the data of earlier releases up to date.
func partsToUpgrade(b *Broker) upgrade.Broker {
	return upgrade.Broker{
		Runtime: b.runtime(), Topology: b.metadata, Gateways: &b.gateways, Groups: &b.groups, Room: b.room, SetNotReady: b.life.SetNotReady,
		Bodies: func(ctx context.Context) upgrade.Bodies { return b.bodies.Reader(ctx, new(slots.Slot)) },
	}
}

// awaitReady waits until every group has a leader, and reconciles the registry of queues with the
// groups that this broker leads. The topology group must have a leader. A queue group without a
// majority doesn't delay the start. Requests to that group wait in its gateway, while the queues of
// other groups are served.
func (b *Broker) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := b.life.OnFailure(cancel)
	defer stop()
	if err := b.awaitRole(ctx); err != nil {
		return err
	}
	askForGroupTimes(b.clock.Undated(), &b.gateways)
	waiter := b.newGroupWaiter()
	if err := waiter.awaitTopology(ctx); err != nil {
		return err
	}
	var watching sync.WaitGroup
	watching.Go(func() { b.gate.watchMajority(ctx) })
	defer func() {
		cancel(nil)
		watching.Wait()
	}()
	if err := agreeWithMajority(ctx, b.life, b.metadata, b.clock); err != nil {
		return err
	}
	if err := upgrade.Run(ctx, partsToUpgrade(b)); err != nil {
		return err
	}
	if b.metadata.IsLevelHeld() && b.metadata.FormatLevel() < topology.FormatLevel {
		b.logger.Info("the format level is held, so that the upgrade can be rolled back: end that with mirrormq upgrade finish")
		askForGroupTimes(b.clock.CountGaps(), &b.gateways)
	}
	b.recovery.Doubt.EndStart()
	b.startMoves()
	if b.config.mayGrow() {
		if err := b.member.PrepareGrowth(ctx, b.config.Copies, b.config.Groups); err != nil {
			return err
		}
	}
	// Groups may have been added or rebalanced while this broker was away.
	brief, cancelAlign := context.WithTimeout(ctx, leaderTimeout)
	defer cancelAlign()
	if err := b.member.AlignReplicas(brief); err != nil && b.life.Failure() == nil {
		b.member.Wake() // b.member retries the alignment in the background.
	}
	if err := waiter.awaitLeaders(ctx); err != nil {
		return err
	}
	if err := retryOnTimeout(func() error { return b.metadata.Declarer.StoreDurableQueues(ctx) }); err != nil {
		return err
	}
	// Delete the in-memory queues that remain from earlier runs of this broker, and from the
	// connections of those runs.
	if err := retryOnTimeout(func() error { return b.metadata.MemoryQueues.DeleteMemoryQueues(ctx, b.config.Name, b.metadata.Boot) }); err != nil {
		return err
	}
	if err := retryOnTimeout(func() error { return b.metadata.ForgetTransient(ctx) }); err != nil {
		return err
	}
	b.deadLetters.TopologyReady()
	if err := b.newProvisioner().loadDefinitions(journal.WithRequester(ctx, journal.Author{Via: journal.ViaDefinitions})); err != nil {
		return err
	}
	if !b.cluster.Alone() {
		b.life.SetNotReady("this broker is catching up with the others")
		// Leave reconciling to the periodic sweep, since other brokers may be declaring queues.
		if err := waiter.awaitMirrors(ctx); err != nil {
			return err
		}
		return b.cluster.Elections.AwaitVote(ctx)
	}
	return reconcileAll(ctx, b)
}

// reconcileAll makes the registry agree with each durable group of a standalone broker.
func reconcileAll(ctx context.Context, b *Broker) error {
	for _, g := range b.groups.All() {
		if g.Node() != nil {
			if _, err := b.metadata.Reconciler.Reconcile(ctx, g, nil); err != nil {
				return fmt.Errorf("group %d: %w", g.ID(), err)
			}
		}
	}
	return nil
}

// agreeWithMajority waits until this broker has the cluster's topology and time.
func agreeWithMajority(ctx context.Context, life *lifecycle.State, store *metadata.Store, clock *clustertime.Clock) error {
	life.SetNotReady("a majority has yet to confirm that this broker's topology is current")
	if err := retryOnTimeout(func() error { return store.CatchUp(ctx) }); err != nil {
		return err
	}
	life.SetNotReady("the brokers have yet to agree on the time")
	return clock.Decide(ctx)
}

// retryOnTimeout runs an operation that needs a majority, and retries it on timeout. The majority
// may be lost and regained while a broker starts.
func retryOnTimeout(do func() error) error {
	for {
		if err := do(); !errors.Is(err, raftgroup.ErrPublishTimeout) {
			return err
		}
	}
}
