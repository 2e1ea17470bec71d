package broker

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// stopGrace is how long a stop waits for clients to answer connection.close.
const stopGrace = 2 * time.Second

// moveGrace is how long a stop waits for messages that are on their way to another group. Those that are not there by
// then are marked as redelivered.
const moveGrace = time.Second

// Stop closes all connections with 320 CONNECTION_FORCED, writes checkpoints
// and syncs the log. Idempotent; later calls return the first one's error.
func (b *Broker) Stop(ctx context.Context) error {
	b.stopOnce.Do(func() { b.stopError = b.stop(ctx) })
	return b.stopError
}

// stop ends what start began, in the reverse order:
//
//  1. Clients and groups (one of three ways below).
//  2. What runs beside them. From then on spawn starts nothing more: joining keeps it from
//     adding a goroutine while they are waited for.
//  3. The groups' loops, with a last checkpoint of each.
//  4. What waited for a group that was led elsewhere, the links, HTTP, the log.
func (b *Broker) stop(ctx context.Context) error {
	b.waitsFor("the broker stops")
	served := b.ready.Swap(false)
	switch {
	case !b.running:
		b.abandon()
	case b.whyFailed() != nil:
		b.stopFailed(ctx)
	default:
		b.stopOrderly(ctx, served)
	}
	b.joining.Lock()
	b.cancel()
	b.joining.Unlock()
	if b.cluster != nil {
		b.cluster.Transfers().Stop()
	}
	b.background.Wait()
	errs := b.stopLoops()
	b.stopGateways()
	if b.cluster != nil {
		errs = append(errs, b.cluster.Stop(ctx))
	}
	if b.http != nil {
		errs = append(errs, b.stopHTTP(ctx))
	}
	for _, l := range []net.Listener{b.amqpListener, b.amqpsListener, b.httpListener, b.httpsListener, b.prometheusListener} {
		if l != nil {
			l.Close()
		}
	}
	if b.log != nil {
		if err := b.log.Close(); b.whyFailed() == nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// stopReason is what clients are told.
const stopReason = "broker forced connection closure with reason 'shutdown'"

// stopOrderly hands leadership over, ends the connections, and has all that they handed
// in committed. served says that there were any.
func (b *Broker) stopOrderly(ctx context.Context, served bool) {
	moving, cancel := context.WithTimeout(ctx, moveGrace)
	b.mover.Drain(moving)
	cancel()
	if b.cluster != nil {
		b.cluster.HandOver(ctx)
	}
	if b.server != nil {
		b.server.Stop(ctx, stopReason)
	}
	if served {
		b.awaitCommits(ctx)
	}
	committing, cancel := b.withQuorum(ctx, b.gateways.Keys()...)
	if b.deadLetters.IsTopologyReady() {
		for _, g := range b.groups.All() {
			g.AwaitDeadLetters(committing)
		}
	}
	cancel()
	b.removeRecipients(ctx)
}

// stopFailed is for a broker whose log has failed. Its groups hear nothing more, not even
// who leads them: nobody is to wait for an answer, and clients are to go elsewhere at once.
func (b *Broker) stopFailed(ctx context.Context) {
	if b.server != nil {
		b.server.CloseAll(stopReason)
	}
	b.stopGateways()
	if b.server != nil {
		b.server.Stop(ctx, stopReason)
	}
}

// stopLoops ends the groups' loops, and writes a last checkpoint of each unless the log
// has failed.
func (b *Broker) stopLoops() (errs []error) {
	checkpoint := func(c *raftgroup.Checkpointer) {
		if c != nil && b.running && b.whyFailed() == nil {
			errs = append(errs, c.WriteLast())
		}
	}
	for _, g := range b.groups.All() {
		g.Loop().Stop()
		checkpoint(g.Checkpoints())
	}
	if b.metadata != nil {
		b.metadata.Loop().Stop()
		checkpoint(b.metadata.Checkpoints())
	}
	return errs
}

// abandon is for a start that failed before its loops ran: nobody waits for them.
func (b *Broker) abandon() {
	for _, g := range b.groups.All() {
		g.Loop().Abandon()
	}
	if b.metadata != nil {
		b.metadata.Loop().Abandon()
	}
}

// stopGateways ends all that waits for a group's leader.
func (b *Broker) stopGateways() {
	for _, w := range b.gateways.All() {
		w.Stop(raftgroup.ErrStopping)
	}
}

// awaitCommits waits until what the groups were handed before is committed, where it can
// be.
func (b *Broker) awaitCommits(ctx context.Context) {
	for id, w := range b.gateways.All() {
		if id >= entry.Volatile && b.groups.Get(id) == nil {
			continue
		}
		ctx, cancel := b.withQuorum(ctx, id)
		if _, err := w.SubmitAndWait(ctx, raftgroup.TakeOps()); err != nil {
			b.logger.Warn("stopping with work undone", "group", id, "err", err)
		}
		cancel()
	}
}

// removeRecipients tells the groups, where that can be committed, that this broker's
// clients have nothing any more. Else what they may have had is redelivered.
func (b *Broker) removeRecipients(ctx context.Context) {
	for id, w := range b.gateways.All() {
		if id == entry.Topology || id >= entry.Volatile || w.HasChannels() {
			continue
		}
		ctx, cancel := b.withQuorum(ctx, id)
		if _, err := w.SubmitAndWait(ctx, queue.AppendRemoveRecipient(raftgroup.TakeOps(), w.Session)); err != nil {
			b.logger.Debug("stopping without telling a group that clients hold nothing", "group", id, "err", err)
		}
		cancel()
	}
}
