package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/pulse"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// leaderTimeout is how long a starting broker waits for the leader of a queue group that has no
// majority. The timeout is long enough for brokers that are already running to connect to this one.
const leaderTimeout = 3 * time.Second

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
	if err := b.awaitTopology(ctx); err != nil {
		return err
	}
	var watching sync.WaitGroup
	watching.Go(func() { b.watchMajority(ctx) })
	defer func() {
		cancel(nil)
		watching.Wait()
	}()
	b.life.SetNotReady("a majority has yet to confirm that this broker's topology is current")
	if err := retryOnTimeout(func() error { return b.metadata.CatchUp(ctx) }); err != nil {
		return err
	}
	b.life.SetNotReady("the brokers have yet to agree on the format level")
	if err := retryOnTimeout(func() error { return b.metadata.ReachLowestLevel(ctx) }); err != nil {
		return err
	}
	b.life.Run(b.relocator.Run)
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
	if err := b.awaitLeaders(ctx); err != nil {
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
	if err := b.loadDefinitions(journal.WithRequester(ctx, journal.Author{Via: journal.ViaDefinitions})); err != nil {
		return err
	}
	if !b.cluster.Alone() {
		b.life.SetNotReady("this broker is catching up with the others")
		// Leave reconciling to the periodic sweep, since other brokers may be declaring queues.
		if err := b.awaitMirrors(ctx); err != nil {
			return err
		}
		return b.cluster.Elections.AwaitVote(ctx)
	}
	for _, g := range b.groups.All() {
		if g.Node() != nil {
			if _, err := b.metadata.Reconciler.Reconcile(ctx, g, nil); err != nil {
				return fmt.Errorf("group %d: %w", g.ID(), err)
			}
		}
	}
	return nil
}

// watchMajority refuses clients if the majority is lost before ctx ends. The rest of the start may then wait for ever.
func (b *Broker) watchMajority(ctx context.Context) {
	for base.Sleep(ctx, leaderTimeout) == nil {
		if b.life.Partitioned() != nil {
			b.refuseClients()
		}
	}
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

// awaitLeaders waits until every group with a majority has a leader, and this broker's in-memory
// group is ready.
func (b *Broker) awaitLeaders(ctx context.Context) error {
	b.life.SetNotReady("the brokers have yet to agree on leaders")
	brief, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	for id, w := range b.gateways.All() {
		if id >= entry.Volatile && id != b.layout.VolatileGroup(b.config.Name) {
			continue
		}
		if b.cluster.Alone() || id == entry.Topology || id >= entry.Volatile {
			if err := w.AwaitLeader(ctx); err != nil {
				return err
			}
			continue
		}
		if w.AwaitLeader(brief) == nil {
			continue
		}
		quorate, cancel := b.cluster.Elections.UntilMinority(ctx, id)
		err := w.AwaitLeader(quorate)
		cancel()
		if ctx.Err() != nil {
			return err
		}
		if err != nil {
			b.logger.Warn("starting although a group has no leader: most of the group's brokers can't be reached",
				"group", id, "brokers", b.layout.BrokersOf(id))
		}
	}
	return nil
}

// awaitTopology waits until the topology has a leader. If there is no majority after
// leaderTimeout, the broker refuses clients for the rest of the wait.
func (b *Broker) awaitTopology(ctx context.Context) error {
	if b.cluster.Replacements.AwaitsReplace() {
		b.listeners.Refuse()
		b.life.SetNotReady("this broker has lost its data, and waits for mirrormq replace " + b.config.Name)
		if err := b.awaitOthers(func() error { return b.awaitReplace(ctx) }); err != nil {
			return err
		}
	}
	b.life.SetNotReady("the brokers have yet to agree on leaders")
	for {
		brief, cancel := context.WithTimeout(ctx, leaderTimeout)
		err := b.gateways.Get(entry.Topology).AwaitLeader(brief)
		cancel()
		if ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if b.life.Partitioned() != nil || b.cluster.Founding.AwaitsFirstEntry() {
			b.refuseClients()
		}
	}
}

// awaitReplace waits until the topology's leader has admitted this replacement. The leader itself is known
// earlier, from its heartbeats.
func (b *Broker) awaitReplace(ctx context.Context) error {
	return b.metadata.Await(ctx, func(s *topology.State) bool { return s.Applied() > 0 })
}

// awaitMirrors waits until the local replicas have caught up with their leaders. It skips groups without
// a majority. Without this wait, clients would wait for bodies that are still being replicated.
func (b *Broker) awaitMirrors(ctx context.Context) error {
	for _, g := range b.groups.All() {
		if g.Node() == nil || !b.cluster.Elections.IsVoter(g.ID()) {
			continue // A new replica needs no wait, because it reads missing bodies from other brokers.
		}
		quorate, cancel := b.cluster.Elections.UntilMinority(ctx, g.ID())
		var o raftgroup.Outcome
		err := retryOnTimeout(func() (err error) {
			o, err = b.gateways.Get(g.ID()).SubmitAndWait(quorate, raftgroup.TakeOps())
			return err
		})
		noQuorum := quorate.Err() != nil && ctx.Err() == nil
		cancel()
		if err != nil && noQuorum {
			continue // awaitLeaders has logged a warning.
		}
		if err != nil {
			return fmt.Errorf("group %d: %w", g.ID(), err)
		}
		for b.groups.Get(g.ID()) == g && g.AwaitApplied(o.Index) != nil { // The replica may be dropped meanwhile.
			if ctx.Err() != nil {
				return fmt.Errorf("group %d: %w", g.ID(), context.Cause(ctx))
			}
		}
	}
	return nil
}

// idleTick is the tick interval of idle gateways. They tick more often if the publish timeout is short.
const idleTick = time.Second

// tickSoon requests an early tick of the gateways.
func (b *Broker) tickSoon() {
	select {
	case b.earlyTick <- struct{}{}:
	default:
	}
}

// tickGateways drives the gateways' retries and timeouts.
func (b *Broker) tickGateways() {
	ticker := pulse.New(raftgroup.TickInterval)
	defer ticker.Stop()
	idle := max(min(idleTick, b.config.PublishTimeout/4), raftgroup.TickInterval)
	if b.config.PublishTimeout <= 0 {
		idle = idleTick
	}
	for {
		select {
		case <-ticker.C:
		case <-b.earlyTick:
			ticker.Next(raftgroup.TickInterval)
			continue
		case <-b.pause.Paused():
			b.logger.Warn("the broker was paused, or lost contact with all other brokers at once: it holds back deliveries until it has checked them with the groups' leaders")
		case <-b.life.Context().Done():
			return
		}
		interval := idle
		for _, w := range b.gateways.All() {
			if !w.Tick() {
				interval = raftgroup.TickInterval
			}
		}
		ticker.Next(interval)
	}
}
