package mqttserver

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// consumeTime is how long a connection waits for its session's queue, while the former connection has it.
const consumeTime = 20 * time.Second

// channel either consumes one queue, or publishes the client's messages.
type channel struct {
	*messaging.Channel
	transport.Requests
	conn  *connection
	share atomic.Pointer[subscription] // nil unless the queue is a shared subscription's
	qos   byte                         // the highest QoS of the queue's subscriptions
	ids   idRange                      // the packet ids for the queue's messages; guarded by the sender's mutex
}

// isOwnReliableQueue reports whether the channel consumes the session's own queue for QoS 1 and 2.
func (ch *channel) isOwnReliableQueue() bool { return ch.qos != 0 && ch.share.Load() == nil }

// openChannel opens a channel. Its number only names it in lists, so it need not be unique for ever.
func (c *connection) openChannel() (ch *channel, err error) {
	// The numbers run from 1 to 65535, and then begin again.
	c.channels = c.channels%math.MaxUint16 + 1
	ch = &channel{conn: c, ids: ownIDs}
	if ch.Channel, err = c.OpenChannel(c.channels, sink{ch: ch}); err != nil {
		return nil, err
	}
	return ch, nil
}

// finish waits for a request that may go on in the background, and returns its error. The argument is the result of
// the call that began the request, as in ch.finish(ch.Consume(…)).
func (ch *channel) finish(err error) error { return ch.Requests.Finish(ch.Channel, err) }

// openConsumer opens the channel for a queue, and adds it to c.consumers. The channel doesn't consume yet.
func (c *connection) openConsumer(queue string) (*channel, error) {
	ch, err := c.openChannel()
	if err != nil {
		return nil, err
	}
	ch.qos = c.qosOfQueue(queue)
	base.Put(&c.consumers, queue, ch)
	return ch, nil
}

// qosOfQueue returns the highest QoS at which a queue's messages are sent. c.queues[0] is the queue for QoS 0.
func (c *connection) qosOfQueue(name string) byte {
	if name == c.queues[0] {
		return 0
	}
	return 2
}

// noteIfShared makes a shared subscription the one that the channel serves, in place of any former one.
func (ch *channel) noteIfShared(s *subscription) {
	if s.isShared {
		ch.share.Store(s)
	}
}

// consume starts the channel's consumer. It retries with growing pauses, up to consumeTime, while another consumer
// excludes this one.
func (ch *channel) consume(ctx context.Context, queue string) error {
	c := ch.conn
	ch.SetPrefetch(uint32(c.sender.window))
	isShared := ch.share.Load() != nil
	// An exclusive consumer keeps the order: while the client's former connection holds unacked messages, this one
	// must not get later ones.
	spec := messaging.ConsumerSpec{Queue: queue, Tag: queue, Exclusive: !isShared}
	began := time.Now()
	for {
		err := ch.finish(ch.Consume(ctx, spec, func(string) {}))
		if amqp.KindOf(err) != amqp.KindExclusiveUse {
			return err
		}
		waited := time.Since(began)
		c.WaitFor(func() { err = base.Sleep(ctx, pollTime+waited/4) })
		if err != nil || waited > consumeTime || c.State() != messaging.Running {
			return mqtt.Errorf(mqtt.Unavailable, "the queue %q has another consumer", queue)
		}
	}
}

// declare declares a missing queue. Normally the steward deletes the queue when its session expires. The queue's
// x-expires is only a fallback for a queue that is left over: it applies only while no session has the queue. So its
// value ignores this session's expiry, and is a little more than the longest expiry that any session may have. If
// sessions last for ever, it is a day.
func (ch *channel) declare(ctx context.Context, name string) error {
	c := ch.conn
	exists := false
	c.server.Store.View(func(t *topology.State) { exists = t.Queue(c.vhost, name) != nil })
	if exists {
		return nil
	}
	q := declare.QueueSpec{Name: name, Durable: true, SkipCounts: true}
	// The constants are in seconds. Ten years is the broker's limit for x-expires.
	const margin, day, tenYears = 60, 86_400, 315_360_000
	seconds := int64(c.server.MaxExpiry) + margin
	if c.server.MaxExpiry == math.MaxUint32 {
		seconds = day + margin
	}
	if seconds < tenYears {
		q.Arguments = amqp.Table{"x-expires": 1000 * seconds}
	}
	return ch.finish(ch.Declarer.DeclareQueue(ctx, q, func(declare.QueueInfo) {}))
}
