package broker

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
)

// stopGrace is how long a stopping broker waits for clients to answer connection.close.
const stopGrace = 2 * time.Second

// slowStop is the time after which a stop says that it waits for the disk.
const slowStop = 10 * time.Second

// Stop closes all connections with 320 CONNECTION_FORCED, writes checkpoints and syncs the log. It
// is idempotent: later calls return the error of the first call.
func (b *Broker) Stop(ctx context.Context) error {
	b.stopOnce.Do(func() { b.stopError = b.stop(ctx) })
	return b.stopError
}

// stop stops the parts in the reverse of their start order. After a failed start, the parts that were
// not created yet are nil.
func (b *Broker) stop(ctx context.Context) error {
	served := b.life.Ready()
	b.life.SetStopping()
	if b.log != nil {
		explanation := time.AfterFunc(slowStop, func() { explainSlowStop(b.log.Pending, b.logger) })
		defer explanation.Stop()
	}
	b.stopLinks(ctx)
	switch {
	case !b.running:
		for l := range b.loops {
			l.Abandon() // The loop never ran, so nothing may wait for it.
		}
	case b.life.Failure() != nil:
		b.stopFailed(ctx)
	default:
		b.stopOrderly(ctx, served)
	}
	b.life.Cancel()
	if b.cluster != nil {
		b.cluster.Transfers().Stop()
	}
	b.life.Wait()
	errs := b.stopLoops()
	b.stopGateways()
	if b.cluster != nil {
		errs = append(errs, b.cluster.Stop(ctx))
	}
	if b.http != nil {
		errs = append(errs, b.stopHTTP(ctx))
	}
	if b.listeners != nil {
		b.listeners.Close()
	}
	if failure := b.life.Failure(); errors.Is(failure, ErrLostEntries) {
		// Only the present leader knows of the loss. After a restart, the broker could help to elect another.
		errs = append(errs, b.log.Condemn(failure.Error()))
	}
	if b.log != nil {
		if b.running && b.life.Failure() == nil {
			_ = b.log.Seal() // An error stops the log, so Close returns it.
		}
		err := b.log.Close()
		if b.life.Failure() == nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// explainSlowStop logs a write that keeps the broker from stopping. Nothing else would, because a stopping broker no
// longer judges its health. The first argument is log.Log.Pending.
func explainSlowStop(pending func() (since time.Time, slowest time.Duration, ok bool), logger *slog.Logger) {
	if since, _, isWriting := pending(); isWriting && time.Since(since) >= slowStop/2 {
		logger.Warn("the stop waits for the disk", "waited", time.Since(since).Round(time.Second))
	}
}

// stopReason is the text of the connection.close that clients receive.
const stopReason = "broker forced connection closure with reason 'shutdown'"

// stopOrderly transfers leadership, closes the connections, and waits until the connections'
// submissions are committed. served is true if the broker was serving clients.
func (b *Broker) stopOrderly(ctx context.Context, served bool) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	stop := b.life.OnFailure(abort) // A failed log commits nothing, so the waits below would last until their timeouts.
	defer stop()
	b.cluster.Elections.HandOver(ctx)
	if b.server != nil {
		b.server.Stop(ctx, stopReason)
		b.messaging.AwaitEnded(ctx) // The HTTP API has connections too.
	}
	last := lastCommits{gateways: &b.gateways, groups: &b.groups, elections: b.cluster.Elections, logger: b.logger}
	if served {
		b.flushEvents(ctx)
		last.awaitCommits(ctx)
	}
	committing, cancel := b.cluster.Elections.UntilMinority(ctx, b.gateways.Keys()...)
	if b.deadLetters.IsTopologyReady() {
		for _, g := range b.groups.All() {
			g.Deaths.AwaitDeadLetters(committing)
		}
	}
	cancel()
	last.removeRecipients(ctx)
}

// stopFailed stops a broker whose log has failed. The broker's groups receive nothing more, not
// even changes of leader. So stopFailed fails all pending requests and disconnects the clients at
// once, so that the clients can fail over.
func (b *Broker) stopFailed(ctx context.Context) {
	if b.server != nil {
		b.messaging.CloseAll(stopReason)
	}
	b.stopGateways()
	if b.server != nil {
		b.server.Stop(ctx, stopReason)
	}
}

// stopLoops ends the groups' loops, and writes a final checkpoint for each group unless the log
// has failed.
func (b *Broker) stopLoops() (errs []error) {
	for l, checkpoints := range b.loops {
		l.Stop()
		if checkpoints != nil && b.running && b.life.Failure() == nil {
			errs = append(errs, checkpoints.WriteLast())
		}
	}
	return errs
}

// stopGateways fails all requests that wait for a group's leader.
func (b *Broker) stopGateways() {
	for _, w := range b.gateways.All() {
		w.Stop(raftgroup.ErrStopping)
	}
	b.moves.Stop()
}
