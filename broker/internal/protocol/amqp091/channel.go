package amqp091

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// The states of a channel, in the order it passes through them. The state channelClosing is used only
// if the broker has closed the channel and is waiting for the client's close-ok.
const (
	channelOpen uint32 = iota
	channelClosing
	channelClosed
)

// channelMode says how a channel treats publishes. The mode is chosen only once.
type channelMode = uint32

const (
	modePlain channelMode = iota
	modeConfirm
	modeTx
)

// channel is one AMQP channel. The connection's reader goroutine owns the fields. If an AMQP method
// has to wait, its handler owns the fields until it closes channel.busy. Meanwhile the reader serves
// other channels.
type channel struct {
	conn   *connection
	number uint16
	id     queue.ChannelID // unique in the cluster
	state  atomic.Uint32
	busy   chan struct{} // nil when no method is waiting

	mode      atomic.Uint32 // a channelMode
	incoming  incoming
	tx        *transaction
	lastQueue string    // the last declared queue, which an empty name stands for
	replies   *consumer // the last consumer of direct replies
	// withoutAcks is set once the channel has used no-ack in a basic.get or a basic.consume.
	withoutAcks bool

	prefetch       atomic.Uint32 // for consumers created from now on
	globalPrefetch atomic.Uint32 // basic.qos global=true
	freed          int           // deliveries settled since the last call of freePrefetch

	groups        []*groupBuffer // the groups that know the channel's id
	channelQueues map[channelQueueKey]*channelQueue
	rejections    rejections
	unacked       unacked // has a lock of its own

	// Guarded by the outbox's mutex.
	counts   figures.Counters
	confirms confirms
	tags     map[string]*consumer
	dying    unfinishedRejections
	// channel.deleting is the queue that the client is deleting on this channel. channel.cancelled
	// holds the tags of the channel's consumers on that queue. These consumers get basic.cancel after
	// the reply to queue.delete.
	deleting       entry.QueueID
	cancelled      []string
	sharedPrefetch sharedPrefetch
}

func newChannel(c *connection, number uint16) *channel {
	ch := &channel{conn: c, number: number, id: c.server.newChannelID()}
	ch.confirms.channel = number
	c.server.counts.channelsOpened.Add(1)
	c.outbox.mu.Lock()
	defer c.outbox.mu.Unlock()
	if c.openChannels == nil {
		c.openChannels = make(map[*channel]struct{})
	}
	c.openChannels[ch] = struct{}{}
	return ch
}

func (ch *channel) isOpen() bool { return ch.state.Load() == channelOpen }

// boundContext is a function that derives a context which ends when an AMQP method has waited too long.
type boundContext = func(context.Context) (context.Context, context.CancelFunc)

// begin gives ownership of the channel to the handler of an AMQP method that has to wait. The
// channel's next frame is handled only after the returned function is called, from any goroutine.
func (ch *channel) begin() (done func()) {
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
func (ch *channel) run(ctx context.Context, id amqp.MethodID, f func(context.Context) error) {
	ch.runWithin(ctx, ch.conn.server.config.CallContext, id, f)
}

// runWithin is like run, but the given boundContext sets the method's timeout.
func (ch *channel) runWithin(ctx context.Context, bound boundContext, id amqp.MethodID, f func(context.Context) error) {
	ch.conn.flush()
	done := ch.begin()
	go func() {
		defer done()
		ctx, cancel := bound(ctx)
		defer cancel()
		if err := f(ctx); err != nil {
			if cause := context.Cause(ctx); cause != nil && cause != context.Canceled && errors.Is(err, ctx.Err()) {
				err = amqp.InternalError("%v", cause)
			}
			ch.conn.report(ch, id, err)
		}
	}()
}

// await blocks until the channel has no pending method.
func (ch *channel) await() {
	if ch.busy == nil {
		return
	}
	ch.conn.flush()
	ch.conn.wait(&ch.conn.slot, func() { ch.conn.relocations.whileIdle(func() { <-ch.busy }) })
	ch.busy = nil
}

// reply queues a method for the client, if the channel is still open.
func (ch *channel) reply(m amqp.Method) {
	o := &ch.conn.outbox
	o.mu.Lock()
	defer o.mu.Unlock()
	if ch.isOpen() {
		o.putMethod(ch.number, m)
	}
}

// replyUnless is like reply, but does nothing if the client has set no-wait.
func (ch *channel) replyUnless(noWait bool, m amqp.Method) {
	if !noWait {
		ch.reply(m)
	}
}

// fail closes the channel because of an error, and sends channel.close. The reader then discards
// the channel's frames until the client sends close-ok. Only the goroutine that owns the channel
// may call this method.
func (ch *channel) fail(e *amqp.Error) {
	o := &ch.conn.outbox
	o.mu.Lock()
	failed := ch.state.CompareAndSwap(channelOpen, channelClosing)
	if failed {
		o.putMethod(ch.number, e.ChannelClose())
	}
	o.mu.Unlock()
	if failed {
		ch.conn.log.Info("channel closed", "channel", ch.number, "code", e.Code, "text", e.Text)
		ch.release(func() {})
		ch.dropContent()
	}
}

// release detaches the channel's consumers and requeues its unacked messages. When all groups have
// finished that work and the channel's dead letters, the callback runs, perhaps on a group's goroutine.
// A partly received publish is kept.
func (ch *channel) release(done func()) {
	o := &ch.conn.outbox
	o.mu.Lock()
	_, open := ch.conn.openChannels[ch]
	delete(ch.conn.openChannels, ch)
	for _, s := range ch.tags {
		delete(ch.conn.consumers, s.id)
	}
	ch.tags = nil
	ch.sharedPrefetch.parked = nil
	ch.confirms.closed = true
	o.mu.Unlock()
	if open {
		ch.conn.server.counts.channelsClosed.Add(1)
		ch.conn.uncountChannel()
	}
	ch.unacked.drop()
	groups := ch.groups
	ch.dropTransaction()
	ch.groups, ch.channelQueues = nil, nil
	wait := base.NewCountdown(len(groups)+1, done)
	for _, b := range groups {
		b.group.CloseChannel(ch.id, wait.Done)
	}
	ch.afterRejections(wait.Done)
}

// channelClose handles the client's channel.close. It sends close-ok once all unacked messages are
// requeued or the wait times out. A group without a leader requeues its messages once it has a
// leader again.
func (ch *channel) channelClose() {
	ch.conn.flush()
	done := ch.begin()
	ch.state.Store(channelClosed)
	ch.conn.awaitWritten(ch.withoutAcks)
	waiting, released := ch.conn.server.releaseContext()
	context.AfterFunc(waiting, func() {
		released()
		ch.conn.closedChannels.Add(1)
		// The lock holds the close-ok back until the channel no longer counts against channel_max.
		o := &ch.conn.outbox
		o.mu.Lock()
		defer o.mu.Unlock()
		o.putMethod(ch.number, &amqp.ChannelCloseOk{})
		done()
	})
	ch.release(released)
	ch.dropContent()
}

// discard handles a frame on a channel that waits for the client's close-ok.
func (ch *channel) discard(f amqp.Frame) {
	if f.Type != amqp.FrameMethod {
		return
	}
	switch id, _, _ := amqp.CutMethod(f.Payload); id {
	case amqp.IDChannelCloseOk:
		ch.conn.forget(ch)
	case amqp.IDChannelClose:
		// Both sides closed at once: each gets its close-ok.
		ch.conn.outbox.send(ch.number, &amqp.ChannelCloseOk{})
	}
}
