package relocation

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

const (
	// prefetch is the maximum number of messages in flight for one queue.
	prefetch = 1024
	// submitBytes is the approximate size of a submission. maxInFlight limits the bytes in flight for
	// one queue.
	submitBytes = 256 << 10
	maxInFlight = 8 << 20
	// expelTime applies to a queue with a single active consumer. It is how long the queue's consumers
	// may take to attach to the new group. After that, the carrier detaches them from the former group.
	expelTime = 5 * time.Second
	// deadLetterTime limits how long the carrier waits for the queue's earlier dead letters. The limit
	// is needed because the queue's consumers get no messages meanwhile, and a dead-letter target may
	// be down for a long time.
	deadLetterTime = 10 * time.Second
	// stopTime is how long a stopping carrier may take to carry the messages that it holds.
	stopTime = time.Second
)

// backoff bounds the pause between a carrier's questions to the former group.
var backoff = base.Backoff{Min: 5 * time.Millisecond, Max: 5 * time.Second}

var errStopped = errors.New("the carrier is stopping")

// carrier carries the messages of one relocated queue from its former group to its new group.
type carrier struct {
	*Worker
	queue    *topology.Queue // the queue's record just after its relocation
	from, to *gateway.Client
	channel  queue.ChannelID
	consumer queue.ConsumerID
	receiver gateway.Receiver
	bodies   Bodies
	single   bool      // the queue has a single active consumer
	keyed    bool      // the queue is ordered by key
	since    time.Time // when the carrier began
	switched time.Time // when the queue switched groups
	// The field "seen" is the topology's applied index when the carrier started. The queue had been
	// relocated by then.
	seen uint64

	phase         phase
	delayed       delayedPass
	stoppingSince time.Time // when the carrier began to stop

	changed  chan struct{} // signals that a field of mu has changed
	stopping chan struct{}
	stopOnce sync.Once
	ended    chan struct{}
	mu       struct {
		sync.Mutex
		deliveries []queue.Delivery
		messages   int  // taken by the carrier but not yet in the new group
		inFlight   int  // bytes submitted to the new group and not yet answered
		failed     bool // a submission failed, or the consumer was cancelled
		detached   bool // no more deliveries will come
	}
}

func newCarrier(w *Worker, q *topology.Queue, switched time.Time) *carrier {
	c := &carrier{
		Worker: w, queue: q, switched: switched, from: w.config.Gateway(q.Former), to: w.config.Gateway(q.Group),
		channel: queue.ChannelID(base.RandomID()), consumer: queue.ConsumerID(base.RandomID()), since: time.Now(),
		changed: make(chan struct{}, 1), stopping: make(chan struct{}), ended: make(chan struct{}),
	}
	c.single, _ = q.Arguments["x-single-active-consumer"].(bool)
	c.phase = carryingReady
	if c.single {
		c.phase = awaitingConsumers
	}
	c.keyed = q.GroupHeader() != ""
	w.config.View(func(s *topology.State) { c.seen = s.Applied() })
	c.receiver.Deliver = c.deliver
	c.receiver.Cancelled = func(queue.ConsumerID, bool) { c.change(func() { c.mu.failed = true }) }
	return c
}

func (c *carrier) stop() {
	c.stopOnce.Do(func() {
		close(c.stopping)
		c.change(func() {}) // This wakes c.run.
	})
}

// shouldExit reports whether the carrier should exit now. Its first call after stop detaches the
// consumer. The carrier then has stopTime to carry the messages that it holds.
func (c *carrier) shouldExit(ctx context.Context, idle bool) bool {
	if ctx.Err() != nil {
		return true
	}
	if !base.IsClosed(c.stopping) {
		return false
	}
	if c.stoppingSince.IsZero() {
		c.stoppingSince = time.Now()
		c.from.Detach(c.consumer, func() { c.change(func() { c.mu.detached = true }) })
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return (idle && c.mu.detached) || time.Since(c.stoppingSince) > stopTime
}

// change runs f with mu held, and wakes c.run.
func (c *carrier) change(f func()) {
	c.mu.Lock()
	f()
	c.mu.Unlock()
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (c *carrier) deliver(deliveries []queue.Delivery, _ entry.GroupID, _ uint32) {
	c.change(func() {
		c.mu.deliveries = append(c.mu.deliveries, deliveries...)
		c.mu.messages += len(deliveries)
	})
}

// run carries messages until the former group has none left, another broker leads that group, or
// ctx ends.
func (c *carrier) run(ctx context.Context) {
	// Closing the channel requeues the messages that the carrier holds. A later carrier carries them
	// again, and the new group ignores those that it has already: see Op.Former in package queue.
	defer c.from.CloseChannel(c.channel, func() { close(c.ended) })
	if !c.depart(ctx) || !c.attach(ctx) {
		return
	}
	c.bodies = c.config.Bodies(ctx)
	for pause := backoff.Min; ; {
		deliveries, idle, failed := c.take()
		switch {
		case failed || c.shouldExit(ctx, idle && len(deliveries) == 0):
			return
		case len(deliveries) > 0:
			pause = backoff.Min
			if c.carry(ctx, deliveries) != nil {
				return
			}
			continue
		case c.delayed.isUnderWay() && c.stoppingSince.IsZero():
			pause = backoff.Min
			if c.carryDelayed(ctx) != nil {
				return
			}
			continue
		case idle && c.stoppingSince.IsZero():
			c.bodies.Release()
			finished, err := c.advance(ctx)
			if finished {
				return
			}
			if err != nil && ctx.Err() == nil {
				c.config.Logger.Debug("a queue that has moved waits for its former group",
					"queue", c.queue.Name, "group", c.queue.Former, "err", err)
			}
		}
		if c.wait(ctx, pause) && c.stoppingSince.IsZero() {
			pause = backoff.After(pause)
		}
	}
}

// depart stops the former group from dead-lettering or dropping the queue's ready messages. It then
// waits for the former group's pending dead letters, so that the new group's dead letters don't
// overtake them. It reports whether the carrier may continue.
func (c *carrier) depart(ctx context.Context) bool {
	left, err := c.from.Here.Count(ctx, c.queue.ID)
	if err != nil {
		return errors.Is(err, queue.ErrNoQueue)
	}
	// Read the topology after the call to Count. If the queue was moved back before that call, this
	// broker's topology already shows the move, because all brokers take part in a relocation.
	if !c.isCurrent() {
		return false
	}
	if c.apply(ctx, c.from, queue.AppendDepart(c.takeOps(), c.queue.ID, left.Number)) != nil {
		return false
	}
	waiting, cancel := context.WithTimeout(ctx, deadLetterTime)
	defer cancel()
	if err := c.from.Here.AwaitDeadLetters(waiting, c.queue.ID); errors.Is(err, context.DeadlineExceeded) {
		c.config.Logger.Warn("relocating a queue whose dead letters are still pending: later dead letters may overtake them",
			"queue", c.queue.Name, "vhost", c.queue.Vhost)
	}
	return true
}

// attach attaches the carrier's consumer in place of the clients' consumers, which move to the new
// group at their own pace. If the queue has a single active consumer, the carrier attaches beside the
// clients' consumers, and waits for them in the phase awaitingConsumers. The carrier consumes in no-ack
// mode, so a message that it requeues counts as never delivered.
func (c *carrier) attach(ctx context.Context) bool {
	spec := queue.Consumer{
		ID: c.consumer, Channel: c.channel, Queue: c.queue.ID, NoAck: true, Exclusive: !c.single,
		MaxUnwritten: prefetch, Priority: gateway.RelocationPriority,
	}
	for pause := backoff.Min; ctx.Err() == nil && !base.IsClosed(c.stopping); pause = backoff.After(pause) {
		if !c.single && c.from.Here.DetachClients(ctx, c.queue.ID) != nil {
			return false
		}
		attached := make(chan error, 1)
		c.from.Attach(spec, &c.receiver, func(err error) { attached <- err })
		select {
		case err := <-attached:
			if errors.Is(err, queue.ErrNoQueue) { // There is nothing to carry, so only record the end of the relocation.
				if c.announceAll(ctx) == nil {
					c.finish(ctx)
				}
				return false
			}
			if err == nil {
				return true
			}
		case <-ctx.Done():
			return false
		}
		c.wait(ctx, pause)
	}
	return false
}

// take returns the buffered deliveries. It also reports whether the carrier is idle (no message is
// buffered or in flight) and whether it has failed.
func (c *carrier) take() (deliveries []queue.Delivery, idle, failed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	deliveries, c.mu.deliveries = c.mu.deliveries, nil
	return deliveries, c.mu.messages == 0, c.mu.failed
}

// wait waits up to d for a change, and reports whether it timed out.
func (c *carrier) wait(ctx context.Context, d time.Duration) (timedOut bool) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-c.changed:
	case <-timer.C:
		return true
	case <-ctx.Done():
	}
	return false
}

// finish records in the topology that the former group holds no more messages of the queue.
func (c *carrier) finish(ctx context.Context) bool {
	err := c.config.Finish(ctx, c.queue)
	if err != nil && ctx.Err() == nil {
		c.config.Logger.Debug("can't record yet that a queue has moved", "queue", c.queue.Name, "err", err)
	}
	return err == nil
}

// carry submits messages to the new group.
func (c *carrier) carry(ctx context.Context, deliveries []queue.Delivery) error {
	ttls, retries, err := c.expiries(ctx, deliveries)
	if err != nil {
		return err
	}
	ops, ids := c.takeOps(), []entry.Range(nil)
	for i := range deliveries {
		content, err := c.content(ctx, deliveries[i].Message, deliveries[i].Ref, deliveries[i].Redelivered)
		if err != nil {
			return err
		}
		if content != nil {
			ops = appendMessage(ops, c.queue.ID, &deliveries[i], ttls[i], retries[i], content)
		}
		ids = entry.AppendID(ids, deliveries[i].Message)
		if len(ops) >= submitBytes {
			if err := c.submitDelivered(ctx, ops, ids); err != nil {
				return err
			}
			ops, ids = c.takeOps(), nil
		}
	}
	return c.submitDelivered(ctx, ops, ids)
}

// content reads a message, or returns nil if it was purged. It retries while no replica is reachable.
func (c *carrier) content(ctx context.Context, id entry.MessageID, ref entry.Ref, delivered bool) (*entry.Content, error) {
	for {
		content, err := c.read(ref, delivered)
		switch {
		case err == nil:
			return &content, nil
		case errors.Is(err, log.ErrNotFound):
			return nil, nil
		}
		c.config.Logger.Warn("a message of a queue that has moved can't be read yet",
			"queue", c.queue.Name, "message", uint64(id), "err", err)
		if err := base.Sleep(ctx, time.Second); err != nil {
			return nil, err
		}
	}
}

// read reads a message. A link may have passed on a delivered message already, so such a message gets its
// origin, by which the link's destination recognizes it.
func (c *carrier) read(ref entry.Ref, delivered bool) (content entry.Content, err error) {
	var session entry.SessionID
	if delivered && c.queue.Epoch != 0 {
		if session, err = c.bodies.Session(c.queue.Former, ref); err != nil {
			return content, err
		}
	}
	content, err = c.bodies.Content(c.queue.Former, ref)
	if session != 0 && content.Origin == (entry.Origin{}) {
		content.Origin = entry.Origin{Group: c.queue.Former, Session: session}
	}
	return content, err
}

// expiries returns the messages' remaining times to live, and their retry states.
func (c *carrier) expiries(ctx context.Context, deliveries []queue.Delivery) ([]uint64, []queue.RetryState, error) {
	ranges := make([]entry.Range, len(deliveries))
	for i := range deliveries {
		ranges[i] = entry.Range{First: deliveries[i].Message, Last: deliveries[i].Message}
	}
	return c.from.Here.Expiries(ctx, c.queue.ID, ranges)
}

// submitDelivered is submit for messages that were delivered to the carrier. In no-ack mode, the credit
// for a message also removes it.
func (c *carrier) submitDelivered(ctx context.Context, ops []byte, ids []entry.Range) error {
	n := int(entry.Count(ids))
	return c.submit(ctx, ops, n, func() { c.from.Credit(c.consumer, n, ids) })
}

// submit sends n messages to the new group. Once that group has committed them, the callback removes
// them from the former group.
func (c *carrier) submit(ctx context.Context, ops []byte, n int, remove func()) error {
	if n == 0 {
		raftgroup.GiveOps(ops)
		return nil
	}
	size := len(ops)
	for c.isFull() {
		c.wait(ctx, stopTime)
		if ctx.Err() != nil || base.IsClosed(c.stopping) || c.hasFailed() {
			return errStopped
		}
	}
	if err := c.awaitRoom(ctx, size, n); err != nil {
		return err
	}
	c.change(func() { c.mu.inFlight += size })
	c.to.Submit(&gateway.Submission{Ops: ops, Quorum: c.config.Quorum(c.queue), NoTimeout: true, Done: func(o raftgroup.Outcome) {
		if failure(o) != nil { // Another carrier will retry, unless the relocation has ended.
			c.change(func() { c.mu.failed = true })
			return
		}
		remove()
		c.change(func() {
			c.mu.inFlight -= size
			c.mu.messages -= n
		})
	}})
	return nil
}

func (c *carrier) isIdle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.messages == 0
}

func (c *carrier) isFull() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.inFlight >= maxInFlight
}

// hasFailed reports whether the carrier must make way for another. Failed submissions never free their room.
func (c *carrier) hasFailed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.failed
}
