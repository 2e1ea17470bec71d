package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// declared holds a client's declarations in order, so that the client can repeat them on each new
// connection.
type declared struct {
	mu struct {
		sync.Mutex
		list []Declaration
	}
}

func (d *declared) remember(item Declaration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i := d.index(item.id()); i >= 0 {
		d.mu.list[i] = item
		return
	}
	d.mu.list = append(d.mu.list, item)
}

// forget drops a declaration. For a queue or an exchange it also drops that object's bindings.
func (d *declared) forget(item Declaration) {
	id := item.id()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.list = slices.DeleteFunc(d.mu.list, func(other Declaration) bool {
		b, is := other.(Binding)
		return other.id() == id ||
			(is && id.kind == "queue" && b.Queue == id.name) ||
			(is && id.kind == "exchange" && (b.Exchange == id.name || b.ToExchange == id.name))
	})
}

// index returns the position of a declaration, or -1. REQUIRES: mu held.
func (d *declared) index(id declarationID) int {
	return slices.IndexFunc(d.mu.list, func(other Declaration) bool { return other.id() == id })
}

// all returns the declarations for a connection with the given role. Only the consuming connection
// declares exclusive queues.
func (d *declared) all(role Role) []Declaration {
	d.mu.Lock()
	defer d.mu.Unlock()
	exclusive := map[string]bool{}
	for _, item := range d.mu.list {
		if q, is := item.(Queue); is && q.Exclusive {
			exclusive[q.Name] = true
		}
	}
	var list []Declaration
	for _, item := range d.mu.list {
		q, _ := item.(Queue)
		b, _ := item.(Binding)
		if role == Consuming || (!exclusive[q.Name] && !exclusive[b.Queue]) {
			list = append(list, item)
		}
	}
	return list
}

// of returns the declarations of a queue, its bindings, and the exchanges of those bindings.
func (d *declared) of(queue string) []Declaration {
	d.mu.Lock()
	defer d.mu.Unlock()
	exchanges := map[string]bool{}
	for _, item := range d.mu.list {
		if b, is := item.(Binding); is && b.Queue == queue {
			exchanges[b.Exchange] = true
		}
	}
	var list []Declaration
	for _, item := range d.mu.list {
		q, _ := item.(Queue)
		b, _ := item.(Binding)
		e, _ := item.(Exchange)
		if q.Name == queue || b.Queue == queue || exchanges[e.Name] {
			list = append(list, item)
		}
	}
	return list
}

// deadLetters reports whether a queue was declared with a dead-letter exchange.
func (d *declared) deadLetters(queue string) bool {
	return d.queue(queue).arguments()["x-dead-letter-exchange"] != nil
}

// limitsDeliveries reports whether a queue was declared with a delivery limit.
func (d *declared) limitsDeliveries(queue string) bool {
	return d.queue(queue).arguments()["x-delivery-limit"] != nil
}

// queue returns a queue's declaration, or the zero value.
func (d *declared) queue(name string) (q Queue) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i := d.index(Queue{Name: name}.id()); i >= 0 {
		q, _ = d.mu.list[i].(Queue)
	}
	return q
}

// lockedFor is how long, after a reconnect, the client keeps trying to declare a queue that another
// connection has locked. The lock may belong to the client's own previous connection, if the broker
// has not yet noticed the end of that connection.
const lockedFor = 3 * time.Second

// restore repeats declarations on a new connection. It logs and skips a declaration that the broker
// refuses; a later use of that object gets the error. The timeout applies to each reply.
func restore(ctx context.Context, s *session, list []Declaration, timeout time.Duration, logger *slog.Logger) error {
	pauses := backoff{least: 5 * time.Millisecond, most: 100 * time.Millisecond}
	from, begun := 0, time.Now()
	for from < len(list) {
		n, err := declareAll(ctx, s, list[from:], timeout)
		if err == nil {
			return nil
		}
		if !isRefusal(err) {
			return err
		}
		if replyCode(err) == amqp091.ResourceLocked && time.Since(begun) < lockedFor {
			if err := sleep(ctx, pauses.pause()); err != nil {
				return err
			}
			from = 0 // Start over: when the old connection ends, the broker may delete objects that were just declared.
			continue
		}
		id := list[from+n].id()
		logger.Warn("declaration refused after a reconnect", "kind", id.kind, "name", id.name, "reason", err)
		from += n + 1 // The refusal has closed the channel, so declare the rest on a new one.
	}
	return nil
}

// errNoAnswer means that a broker does not answer a declaration although the connection is healthy.
// The broker may have lost its majority.
var errNoAnswer = errors.New("client: no answer to a declaration in time")

// declareAll sends the declarations in order, until one fails or gets no reply within the timeout.
// It returns how many succeeded.
func declareAll(ctx context.Context, s *session, list []Declaration, timeout time.Duration) (int, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(timeout, func() { cancel(errNoAnswer) })
	defer late.Stop()
	var made atomic.Int64 // Atomic, since the goroutine that increments it may outlive this call.
	err := onChannel(ctx, s, func(ch *amqp091.Channel) error {
		for _, item := range list {
			if err := item.declare(ch); err != nil {
				return err
			}
			made.Add(1)
			late.Reset(timeout)
		}
		return nil
	})
	return int(made.Load()), err
}

// onChannel runs fn with a new channel. If ctx ends, onChannel returns early, and fn keeps running
// until its request completes or the connection closes.
func onChannel(ctx context.Context, s *session, fn func(*amqp091.Channel) error) error {
	_, err := within(ctx, func() (struct{}, error) {
		ch, err := s.conn.Channel()
		if err == nil {
			err = fn(ch)
			_ = ch.Close() // An error may have closed the channel already.
		}
		return struct{}{}, err
	}, func(struct{}) {})
	return err
}

// call runs fn with a channel of the consuming connection. It retries if the connection breaks, so
// fn must be safe to repeat. After an error fn may still be running, so the caller must not read
// variables that fn writes.
func (c *Client) call(ctx context.Context, fn func(*amqp091.Channel) error) error {
	for {
		s, err := c.consuming.session(ctx)
		if err != nil {
			return err
		}
		err = onChannel(ctx, s, fn)
		if err == nil || isRefusal(err) || ctx.Err() != nil {
			return err
		}
		timeout := time.NewTimer(closeTimeout)
		select {
		case <-s.done:
			timeout.Stop()
		case <-ctx.Done():
			timeout.Stop()
			return causeOf(ctx)
		case <-timeout.C:
			return err // The connection is healthy, so a retry would not help.
		}
	}
}

// callToRemove is like call, for a request that must not be carried out late: see Client.mayLeave.
func (c *Client) callToRemove(ctx context.Context, fn func(*amqp091.Channel) error) error {
	return c.call(ctx, func(ch *amqp091.Channel) error {
		c.removing.Add(1)
		defer c.removing.Add(-1)
		return fn(ch)
	})
}

var errNilDeclaration = invalid("a declaration is nil")

// Declare creates the given queues, exchanges and bindings in order, unless they exist, and
// declares them again after each reconnect. It returns a *BrokerError if an item exists with
// different properties (406) or access is refused (403).
//
// A queue's DeadLetter should name a queue or an exchange that exists, or is among the items. Otherwise a client from
// Run creates nothing, and returns 404. A client from Dial logs a warning, and its consumers set failed messages aside
// until the target exists: see Handler.
func (c *Client) Declare(ctx context.Context, items ...Declaration) error {
	if slices.Contains(items, nil) {
		return errNilDeclaration
	}
	for _, item := range items {
		if err := item.validate(); err != nil {
			return err
		}
	}
	if err := c.checkDeadLetters(ctx, items); err != nil {
		return err
	}
	err := c.call(ctx, func(ch *amqp091.Channel) error {
		for _, item := range items {
			if err := item.declare(ch); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, item := range items {
		c.declared.remember(item)
		c.warnOf(item)
	}
	return nil
}

// checkDeadLetters looks for queues whose dead letters would be dropped, because their target is missing. That costs
// three round trips for each target that is not among the items.
func (c *Client) checkDeadLetters(ctx context.Context, items []Declaration) error {
	known := map[declarationID]bool{Queue{}.id(): true} // Without a name, each message's own key decides.
	for _, item := range items {
		known[item.id()] = true
	}
	for _, item := range items {
		q, _ := item.(Queue)
		if q.DeadLetter == nil {
			continue
		}
		target, check := q.DeadLetter.target()
		if known[target] || len(target.name) > maxShort { // The broker refuses such a name.
			continue
		}
		known[target] = true
		switch err := c.call(ctx, check); {
		case isMissing(err) && c.isFromRun():
			return fmt.Errorf("client: the queue %q would drop its dead letters: declare the %s %q too: %w", q.Name, target.kind, target.name, err)
		case isMissing(err): // Programs for 0.7.0 may declare the target later, or leave that to another program.
			c.missingTargets.Store(target, true)
			c.loudLogger().Warn("the target of a queue's dead letters is missing: declare it", "queue", q.Name, "kind", target.kind, "name", target.name)
		case err != nil && !isRefusal(err): // The user may lack the right to look.
			return err
		}
	}
	return nil
}

// lacksTarget reports whether Declare has missed the target of a queue's dead letters, and it may still be missing.
// It asks the broker only until the target has appeared.
func (c *Client) lacksTarget(ctx context.Context, queue string) bool {
	to := c.declared.queue(queue).DeadLetter
	if to == nil {
		return false
	}
	target, check := to.target()
	if _, wasMissing := c.missingTargets.Load(target); !wasMissing {
		return false
	}
	if c.call(ctx, check) != nil {
		return true
	}
	c.missingTargets.Delete(target)
	return false
}

func isMissing(err error) bool {
	kind := KindOf(err)
	return kind == KindNoQueue || kind == KindNoExchange
}

// warnOf logs a warning if a queue has fields that the broker accepts but ignores, so that the user
// does not rely on them.
func (c *Client) warnOf(item Declaration) {
	q, is := item.(Queue)
	if !is || q.Copies <= 0 {
		return
	}
	if s := c.consuming.now(); s != nil && s.isMirrorMQ {
		c.config.Logger.Warn("the broker does not act on these fields yet", "queue", q.Name, "fields", []string{"Copies"})
	}
}

// Delete deletes queues (with their messages), exchanges and bindings. The client no longer declares
// them after a reconnect, even if the deletion fails. A missing item is not an error. In a Queue or
// an Exchange, only the Name needs to be set.
func (c *Client) Delete(ctx context.Context, items ...Declaration) error {
	if slices.Contains(items, nil) {
		return errNilDeclaration
	}
	for _, item := range items {
		id := item.id()
		if b, is := item.(Binding); is {
			if err := b.validate(); err != nil {
				return err
			}
		} else if err := checkShort(shortString{"the " + id.kind + "'s name", id.name}); err != nil {
			return err
		}
	}
	for _, item := range items {
		c.declared.forget(item) // Forget it first, or a consumer would redeclare the deleted queue.
	}
	for len(items) > 0 {
		err := c.callToRemove(ctx, func(ch *amqp091.Channel) error {
			for len(items) > 0 {
				err := items[0].remove(ch)
				missing := replyCode(err) == amqp091.NotFound
				if err == nil || missing {
					items = items[1:]
				}
				if err != nil && !missing {
					return err
				}
				if missing {
					return nil // The error closed the channel; delete the rest on a new one.
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Purge drops the messages that wait in a queue, and returns how many.
func (c *Client) Purge(ctx context.Context, queue string) (dropped int, err error) {
	if err := checkShort(shortString{"the queue's name", queue}); err != nil {
		return 0, err
	}
	var count int // Don't use the named result: the request may finish after Purge has returned.
	err = c.callToRemove(ctx, func(ch *amqp091.Channel) error {
		n, err := ch.QueuePurge(queue, false)
		count = n
		return err
	})
	if err != nil {
		return 0, err
	}
	return count, nil
}

// QueueInfo describes the state of a queue.
type QueueInfo struct {
	Name      string
	Messages  int // ready for delivery
	Consumers int
}

// Inspect returns the state of a queue, or a *BrokerError with code 404 if it does not exist.
func (c *Client) Inspect(ctx context.Context, queue string) (QueueInfo, error) {
	if err := checkShort(shortString{"the queue's name", queue}); err != nil {
		return QueueInfo{}, err
	}
	var info QueueInfo
	err := c.call(ctx, func(ch *amqp091.Channel) error {
		q, err := ch.QueueDeclarePassive(queue, false, false, false, false, nil)
		info = QueueInfo{q.Name, q.Messages, q.Consumers}
		return err
	})
	if err != nil {
		return QueueInfo{}, err
	}
	return info, nil
}
