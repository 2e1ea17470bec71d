package messaging

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/outbox"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// The states of a channel, in the order it passes through them. A channel is in the state channelFailed
// from Fail until Forget.
const (
	channelOpen uint32 = iota
	channelFailed
	channelClosed
)

// Channel is an ordered stream of a client's requests. It has its own consumers, unacked deliveries,
// confirms and transaction.
//
// The connection's reader owns the channel, and only the owner may call its methods. A request that has
// to wait for other brokers takes a context and a callback, and continues on another goroutine. That
// goroutine owns the channel until the request is done, so the reader must call Await before it uses
// the channel again. Meanwhile the reader may serve other channels.
//
// Such a request ends in one of three ways: the method returns an error, Sink.Failed gets an error, or
// the callback runs. The callback may run on any goroutine. It must not block, and usually calls Send.
type Channel struct {
	Publisher Publisher        // takes the publishes
	Declarer  declare.Declarer // takes the requests that declare, bind, purge and delete

	conn   *Connection
	sink   Sink
	id     queue.ChannelID // unique in the cluster
	number uint16
	state  atomic.Uint32
	busy   chan struct{} // nil when no request is waiting

	transactions transactions
	prefetch     prefetch
	tracer       tracer
	counts       channelCounts

	replies *consumer   // the channel's latest consumer of the pseudo-queue for replies: see reply_to.go
	pull    *pullCredit // nil unless the channel's consumer pulls; set before that consumer starts
	// withoutAcks is set once the channel has used no-ack in Get or Consume.
	withoutAcks bool
	releases    bool // the close counts against no message's delivery limit: see ReleaseAtClose
	released    bool // release was called; guarded by the mutex of the connection's channelSet

	groups        []*groupBuffer // the groups that know the channel's id
	channelQueues map[channelQueueKey]*channelQueue
	rejections    rejections
	unacked       unacked // has a lock of its own

	out channelOutput // guarded by the outbox's lock
}

// channelOutput holds a channel's state that changes in one step with the output. The outbox's lock guards it.
type channelOutput struct {
	deadLetters unfinishedRejections
	acks        unstoredAcks
	tags        map[string]*consumer
	// If a client deletes a queue from which the same channel consumes, it must get the answer to the deletion before
	// the cancels of those consumers. These two fields keep the cancels back until then.
	deleting  entry.QueueID // the queue that the client is deleting on this channel
	cancelled []string      // the tags of the channel's consumers that this deletion has ended
}

// newChannel wires a channel's parts.
func newChannel(c *Connection, number uint16, id queue.ChannelID, sink Sink) *Channel {
	ch := &Channel{conn: c, sink: sink, number: number, id: id}
	ch.Declarer = declare.Declarer{Client: &c.declaring, Channel: declaringChannel{ch}}
	ch.tracer = tracer{tracedClient: &c.tracing, number: number}
	ch.transactions = transactions{holding: &c.holding, tracer: &ch.tracer}
	ch.prefetch = prefetch{outbox: &c.outbox}
	ch.counts = channelCounts{mode: &ch.Publisher.mode, connection: &c.counters}
	ch.Publisher = Publisher{
		parts: &c.publishing, channel: ch, transactions: &ch.transactions, tracer: &ch.tracer, counts: &ch.counts,
		confirms: confirms{tracer: &ch.tracer, counts: &ch.counts, unsent: outbox.Confirms{Encoder: sink}},
	}
	return ch
}

// IsOpen reports whether the channel has neither failed nor been closed. Safe from any goroutine.
func (ch *Channel) IsOpen() bool { return ch.state.Load() == channelOpen }

// boundContext is a function that derives a context which ends when a request has waited too long.
type boundContext = func(context.Context) (context.Context, context.CancelFunc)

// begin gives ownership of the channel to a request that has to wait. Await blocks until the returned
// function is called, from any goroutine.
func (ch *Channel) begin() (done func()) {
	busy := make(chan struct{})
	ch.busy = busy
	ch.conn.work.Add(1)
	return func() {
		close(busy)
		ch.conn.work.Done()
	}
}

// run calls the handler f, which may wait, on a new goroutine. It first submits the connection's
// pending ops.
func (ch *Channel) run(ctx context.Context, f func(context.Context) error) {
	ch.runWithin(ctx, ch.conn.service.config.CallContext, f)
}

// runWithin is like run, but the given boundContext sets the request's timeout.
func (ch *Channel) runWithin(ctx context.Context, bound boundContext, f func(context.Context) error) {
	ch.conn.submitter.flush()
	done := ch.begin()
	go func() {
		defer done()
		ctx, cancel := bound(ch.conn.asAuthor(ctx)) // A change of the topology records the client as its author.
		defer cancel()
		if err := f(ctx); err != nil {
			// After a timeout, tell the client the context's cause, which says more than the context's error.
			if cause := context.Cause(ctx); cause != nil && cause != context.Canceled && errors.Is(err, ctx.Err()) {
				err = amqp.InternalError("%v", cause).OfKind(apitypes.KindOf(cause))
			}
			ch.sink.Failed(err)
		}
	}()
}

// Await blocks until the channel has no waiting request. The reader calls it before each use of the channel.
func (ch *Channel) Await() {
	if ch.busy != nil {
		ch.awaitRequest()
	}
}

func (ch *Channel) awaitRequest() {
	ch.conn.submitter.WaitFor(func() { <-ch.busy })
	ch.busy = nil
}

// Busy reports whether Await would block.
func (ch *Channel) Busy() bool { return ch.busy != nil && !base.IsClosed(ch.busy) }

// Send queues output for the client, if the channel is still open. Safe from any goroutine.
func (ch *Channel) Send(encode Encode) { ch.conn.outbox.SendIf(ch.IsOpen, encode) }

// Fail closes the channel because of an error, and tells the client with Sink.AppendClose. The reader must call
// Connection.Flush first. Otherwise the close would requeue messages whose acks are still buffered.
func (ch *Channel) Fail(e *amqp.Error) {
	// The state changes in one step with the output, so that Send queues nothing behind the close.
	markFailed := func() bool { return ch.state.CompareAndSwap(channelOpen, channelFailed) }
	failed := ch.conn.outbox.SendIf(markFailed, func(dst []byte) []byte { return ch.sink.AppendClose(dst, e) })
	if failed {
		ch.conn.log.Info("channel closed", "channel", ch.number, "code", e.Code, "text", e.Text)
		ch.release(func() {})
		ch.Publisher.dropContent()
	}
}

// release detaches the channel's consumers and requeues its unacked messages. When all groups have
// finished that work and the channel's dead letters, the callback runs, perhaps on a group's goroutine.
// A partly received publish is kept, because the channel may still accept its rest: see TakesLatePublishes.
func (ch *Channel) release(done func()) {
	wasOpen := ch.conn.channels.release(ch)
	if wasOpen {
		ch.announce(false) // Report the channel's end now, while its consumers can still be counted.
	}
	ch.conn.consumers.closeChannel(ch)
	if wasOpen {
		ch.conn.service.counts.channelsClosed.Add(1)
		// Channels and consumers share one budget of memory, in which a channel counts as weightBytes.
		ch.conn.service.held.Consumers.Add(-weightBytes)
		ch.conn.quota.removeChannel()
	}
	// The requeue counts against a message's delivery limit only if the client may have seen the message.
	failed := ch.failedDeliveries()
	ch.unacked.drop()
	ch.tracer.traceClose()
	groups := ch.groups
	ch.transactions.drop()
	ch.groups, ch.channelQueues = nil, nil
	// The countdown has one step for each group, and one for the dead letters.
	wait := base.NewCountdown(len(groups)+1, done)
	for _, b := range groups {
		b.group.EndChannel(ch.id, failed, ch.conn.life.sentAway.Load(), wait.Done)
	}
	ch.conn.inFlight.afterDeadLetters(ch, wait.Done)
}

// Close closes the channel at the client's request. It queues the answer once all unacked messages are
// requeued or the wait times out. The channel is busy until then. A group without a leader requeues its
// messages once it has a leader again.
//
// The answer promises that the channel's acks are stored. If they aren't by then, the connection fails instead.
func (ch *Channel) Close(answer Encode) {
	c := ch.conn
	c.submitter.flush()
	done := ch.begin()
	ch.state.Store(channelClosed)
	ch.noteOrderlyClose()
	// The release below requeues each message that its group has not settled. A no-ack message is settled only when the
	// writer reports it as written. So wait for those reports, or a message that the client has would be requeued.
	if ch.withoutAcks {
		c.awaitWritten()
	}
	ctx, cancel := c.service.releaseContext()
	// The context "releasing" ends when the release is done or the time is over.
	releasing, onReleased := context.WithCancel(ctx)
	ch.release(onReleased)
	ch.Publisher.dropContent()
	go func() {
		defer cancel()
		if !ch.awaitAcks(ctx) {
			c.refuseClose(amqp.IDChannelClose)
			done()
			return
		}
		<-releasing.Done()
		// The client gets the answer only once the channel is no longer busy, so it can reuse the channel's number
		// at once.
		c.outbox.SendAfter(answer, done)
	}()
}

// Forget frees a channel that is no longer open, when the client can't refer to it any more.
// Connection.End frees the remaining channels.
func (ch *Channel) Forget() {
	ch.state.Store(channelClosed)
	ch.Publisher.dropContent()
	ch.conn.channels.forget(ch)
}

// TakesLatePublishes reports whether the channel still accepts publishes after Connection.Release.
//
// Publishes arrive late in two cases: the broker closes a connection whose client is not at fault, or
// the client closed its socket while the broker had paused reading. In both cases, the client published
// while it saw an open connection. A channel accepts them only if it uses neither confirms nor
// transactions: if its publishes were dropped, the client could not find out.
func (ch *Channel) TakesLatePublishes() bool { return ch.Publisher.late }
