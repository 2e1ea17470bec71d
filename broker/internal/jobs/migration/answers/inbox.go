package answers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
)

// An inbox drops its oldest messages beyond these limits, so a slow link never blocks a publisher.
const (
	maxInboxMessages = 10_000
	maxInboxBytes    = 64 << 20
)

// inbox is an exclusive queue of the relay.
type inbox struct {
	name   string        // at the broker; the relay's maps use the name without its number
	target string        // the client's queue on the other side
	ended  chan struct{} // closed after the consumer's last message

	// Only jobs use these fields. They have the same keys as shadow.bindings.
	bindings map[string]binding
	// tried holds when the relay last sent a bind. It repeats each bind now and then, because a broker drops
	// a binding without notice when a client deletes its exchange.
	tried map[string]time.Time
}

// inbox returns an inbox that is being consumed, or nil. REQUIRES: called in a job.
func (s *side) inbox(name string) *inbox {
	if c := s.connection; c != nil && !c.isBroken() {
		if in := c.inboxes[name]; in != nil && !base.IsClosed(in.ended) {
			return in
		}
	}
	return nil
}

// declareInbox returns the named inbox, and declares it if necessary. REQUIRES: called in a job.
func (s *side) declareInbox(ctx context.Context, name, target string) (*inbox, error) {
	if in := s.inbox(name); in != nil {
		return in, nil
	}
	in, err := s.newInbox(ctx, name, target)
	var refusal *amqp091.Error
	if errors.As(err, &refusal) && (refusal.Code == amqp091.ResourceLocked || refusal.Code == amqp091.NotFound || !refusal.Server) {
		s.number = (s.number + 1) % spareNames
		return s.newInbox(ctx, name, target)
	}
	return in, err
}

func (s *side) newInbox(ctx context.Context, name, target string) (*inbox, error) {
	in := &inbox{
		name: withNumber(name, s.number), target: target, ended: make(chan struct{}),
		bindings: map[string]binding{}, tried: map[string]time.Time{},
	}
	err := s.call(ctx, func(c *connection) error {
		if time.Since(c.refused[in.name]) < s.config.Interval {
			return errors.New("the broker has just refused it")
		}
		if err := c.declare(func(ch *amqp091.Channel) error {
			_, err := ch.QueueDeclare(in.name, false, false, true, false, amqp091.Table{
				"x-queue-type": "classic", "x-overflow": "drop-head",
				"x-max-length": int32(maxInboxMessages), "x-max-length-bytes": int32(maxInboxBytes),
			})
			return err
		}); err != nil {
			maps.DeleteFunc(c.refused, func(_ string, at time.Time) bool { return time.Since(at) > s.config.Interval })
			c.refused[in.name] = time.Now()
			return err
		}
		deliveries, err := c.consume(in.name)
		if err == nil {
			c.inboxes[name] = in
			s.onConsume(c.end.Hold, in, deliveries)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("declaring queue %q: %w", in.name, err)
	}
	return in, nil
}

// deleteInbox deletes an inbox that the current connection has declared. REQUIRES: called in a job.
func (s *side) deleteInbox(ctx context.Context, name string) error {
	if s.connection == nil || s.connection.inboxes[name] == nil {
		return nil
	}
	return s.call(ctx, func(c *connection) error {
		in := c.inboxes[name]
		if in == nil { // The inbox has disappeared with the previous connection.
			return nil
		}
		delete(c.inboxes, name)
		return c.declare(func(ch *amqp091.Channel) error {
			_, err := ch.QueueDelete(in.name, false, false, false)
			return err
		})
	})
}

// shadowsExcept returns the names of the side's shadows that are not wanted. REQUIRES: called in a job.
func (s *side) shadowsExcept(wanted map[string]shadow) (names []string) {
	if s.connection == nil {
		return nil
	}
	for name := range s.connection.inboxes {
		if _, isWanted := wanted[name]; !isWanted && strings.HasPrefix(name, shadowPrefix) {
			names = append(names, name)
		}
	}
	return names
}

// alignShadow declares a shadow, and gives it the wanted bindings. It binds before it unbinds, because an
// auto-delete exchange disappears with its last binding. REQUIRES: called in a job.
func (s *side) alignShadow(ctx context.Context, name string, wanted shadow) error {
	in, err := s.declareInbox(ctx, name, wanted.subscriber)
	if err != nil {
		return err
	}
	declare := func(f func(*amqp091.Channel) error) error {
		return s.call(ctx, func(c *connection) error { return c.declare(f) })
	}
	maps.DeleteFunc(in.tried, func(_ string, at time.Time) bool { return time.Since(at) > s.config.idleTime() })
	for id, b := range wanted.bindings {
		if _, isRecent := in.tried[id]; isRecent {
			continue
		}
		in.tried[id] = time.Now()
		if x := b.declare; x != nil { // After a refusal, the exchange may exist all the same. The bind tells.
			_ = declare(func(ch *amqp091.Channel) error {
				return ch.ExchangeDeclare(x.Name, x.Kind, x.Durable, x.AutoDelete, x.Internal, false, x.Arguments)
			})
		}
		if refusal := declare(func(ch *amqp091.Channel) error { return ch.QueueBind(in.name, b.key, b.exchange, false, b.arguments) }); refusal != nil {
			err = fmt.Errorf("binding queue %q to exchange %q: %w", name, b.exchange, refusal)
			if s.inbox(name) == nil {
				return err
			}
			continue
		}
		in.bindings[id] = b
	}
	for id, b := range in.bindings {
		if _, isWanted := wanted.bindings[id]; isWanted {
			continue
		}
		delete(in.bindings, id)
		delete(in.tried, id)
		if err := declare(func(ch *amqp091.Channel) error { return ch.QueueUnbind(in.name, b.key, b.exchange, b.arguments) }); err != nil {
			return fmt.Errorf("unbinding queue %q from exchange %q: %w", name, b.exchange, err)
		}
	}
	return err
}
