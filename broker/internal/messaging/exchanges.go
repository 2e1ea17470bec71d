package messaging

import (
	"cmp"
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// ExchangeSpec describes an exchange.
type ExchangeSpec struct {
	Name, Type                    string
	Durable, AutoDelete, Internal bool
	Arguments                     amqp.Table
	// OnlyNew refuses an existing exchange with ErrExchangeExists. Of several clients, one creates it.
	OnlyNew bool
}

// ErrExchangeExists is the refusal for ExchangeSpec.OnlyNew.
var ErrExchangeExists = errors.New("the exchange exists")

// FindExchange returns nil if the exchange exists. No permission is needed.
func (ch *Channel) FindExchange(name string) error {
	c := ch.conn
	name = topology.StripName(name)
	return c.access.firstRefusal(always(topology.CheckNotDefaultExchange(name)), func(s *topology.State) *amqp.Error {
		if s.Exchange(c.vhost, name) == nil {
			return topology.NoSuchExchange(c.vhost, name)
		}
		return nil
	})
}

// DeclareExchange creates an exchange, or checks that the existing one is equivalent.
func (ch *Channel) DeclareExchange(ctx context.Context, m ExchangeSpec, answer func()) error {
	c := ch.conn
	m.Name = topology.StripName(m.Name)
	var x *topology.Exchange
	find := func(s *topology.State) *amqp.Error {
		x = s.Exchange(c.vhost, m.Name)
		return nil
	}
	wanted := &topology.Exchange{
		Vhost: c.vhost, Name: m.Name, Kind: m.Type, Durable: m.Durable,
		AutoDelete: m.AutoDelete, Internal: m.Internal, Arguments: m.Arguments,
	}
	// RabbitMQ checks the type first. After this error, a federation link declares a fanout exchange instead.
	if !topology.IsKnownKind(m.Type) {
		return topology.UnknownExchangeKind(m.Type)
	}
	err := c.access.firstRefusal(always(topology.CheckNotDefaultExchange(m.Name)),
		c.access.may(topology.Configure, topology.ExchangeKind, m.Name), find)
	if err != nil {
		return err
	}
	if x != nil {
		if err := ch.checkExisting(x, wanted, m.OnlyNew); err != nil {
			return err
		}
		if x.HistoryQueue() == nil {
			answer()
		} else { // An earlier declaration may have ended between the exchange and its history queue.
			ch.run(ctx, func(ctx context.Context) error { return ch.declareHistory(ctx, x.Name, answer) })
		}
		return nil
	}
	if err := ch.checkNewExchange(wanted); err != nil {
		return err
	}
	ops, err := topology.AppendDeclareExchange(raftgroup.TakeOps(), wanted)
	if err != nil {
		return amqp.PreconditionFailed("%v", err)
	}
	return ch.change(ctx, c.service.metadata.Add, ops, func(ctx context.Context, r topology.OpResult) error {
		if r.Code == topology.Exists { // Another client was faster. A result from another broker lacks its exchange.
			c.service.metadata.View(func(s *topology.State) { x = s.Exchange(c.vhost, m.Name) })
			if err := ch.checkExisting(cmp.Or(x, wanted), wanted, m.OnlyNew); err != nil {
				return err
			}
		}
		return ch.declareHistory(ctx, wanted.Name, answer)
	})
}

// checkExisting makes the checks that apply only if the exchange exists.
func (ch *Channel) checkExisting(x, wanted *topology.Exchange, onlyNew bool) error {
	if onlyNew {
		return ErrExchangeExists
	}
	if refusal := topology.CheckExchangeEquivalent(x, wanted); refusal != nil {
		return refusal
	}
	if refusal := ch.checkIgnored("exchange", x.Name, x.Arguments, wanted.Arguments); refusal != nil {
		return refusal
	}
	return nil
}

// declareHistory declares an exchange's history queue, if the exchange's type has one. It calls the
// callback unless there is an error.
func (ch *Channel) declareHistory(ctx context.Context, exchange string, done func()) error {
	c := ch.conn
	var wanted *topology.Queue
	c.service.metadata.View(func(s *topology.State) { wanted = s.Exchange(c.vhost, exchange).HistoryQueue() })
	if wanted != nil {
		if _, _, err := c.service.metadata.DeclareQueue(ctx, *wanted); err != nil {
			return err
		}
	}
	done()
	return nil
}

// checkNewExchange makes the checks that apply only if the exchange doesn't exist yet.
func (ch *Channel) checkNewExchange(wanted *topology.Exchange) error {
	c := ch.conn
	invalid := topology.CheckNewExchange(wanted)
	if invalid != nil && invalid.Kind == "" { // Only the type, which has its own kind, or an argument can be wrong.
		invalid = invalid.OfKind(amqp.KindInvalidArgument)
	}
	checks := []func(*topology.State) *amqp.Error{
		always(topology.CheckNewExchangeName(wanted.Name)), always(invalid),
	}
	if alternate, ok := wanted.Arguments["alternate-exchange"].(string); ok {
		checks = append(checks, c.access.may(topology.Read, topology.ExchangeKind, wanted.Name),
			c.access.may(topology.Write, topology.ExchangeKind, alternate))
	}
	if q := wanted.HistoryQueue(); q != nil {
		checks = append(checks, func(s *topology.State) *amqp.Error { return s.CheckQueueLimit(q).Refusal(q.Vhost) })
	}
	return c.access.firstRefusal(checks...)
}

// DeleteExchange deletes an exchange, if it exists.
func (ch *Channel) DeleteExchange(ctx context.Context, name string, ifUnused bool, answer func()) error {
	c := ch.conn
	name = topology.StripName(name)
	err := c.access.firstRefusal(always(topology.CheckExchangeDeletion(c.vhost, name)),
		c.access.may(topology.Configure, topology.ExchangeKind, name))
	if err != nil {
		return err
	}
	ops := topology.AppendDeleteExchange(raftgroup.TakeOps(), c.vhost, name, ifUnused)
	return ch.change(ctx, c.service.metadata.Change, ops, func(context.Context, topology.OpResult) error {
		answer()
		return nil
	})
}

// Bind adds a binding in the connection's vhost. An empty queue name stands for the channel's last
// declared queue.
func (ch *Channel) Bind(ctx context.Context, b topology.Binding, answer func()) error {
	return ch.bind(ctx, true, topology.AppendBind, b, answer)
}

// Unbind undoes Bind.
func (ch *Channel) Unbind(ctx context.Context, b topology.Binding, answer func()) error {
	return ch.bind(ctx, false, topology.AppendUnbind, b, answer)
}

// ChangeBindingIf is Bind if add is set, and otherwise Unbind. The condition precedes the op: see
// topology.AppendIfHolder. It may be empty.
func (ch *Channel) ChangeBindingIf(ctx context.Context, condition []byte, b topology.Binding, add bool, answer func()) error {
	appendOp := func(dst []byte, b *topology.Binding) ([]byte, error) {
		dst = append(dst, condition...)
		if add {
			return topology.AppendBind(dst, b)
		}
		return topology.AppendUnbind(dst, b)
	}
	return ch.bind(ctx, add, appendOp, b, answer)
}

// resolve completes a binding that a client has sent.
func (ch *Channel) resolve(b *topology.Binding) error {
	b.Vhost, b.Source = ch.conn.vhost, topology.StripName(b.Source)
	if b.ToExchange {
		b.Destination = topology.StripName(b.Destination)
		return nil
	}
	name, err := ch.queueNamed(b.Destination)
	if b.Destination == "" && b.RoutingKey == "" {
		b.RoutingKey = name // If both are empty, the routing key is the queue's name, as in RabbitMQ.
	}
	b.Destination = name
	return err
}

// bindingOp is the type of topology.AppendBind and topology.AppendUnbind.
type bindingOp func([]byte, *topology.Binding) ([]byte, error)

// checkBinding resolves a binding, and makes the same checks in the same order as RabbitMQ (rabbit_channel,
// binding_action). It reports whether the request creates the binding, and whether that gets a history.
func (ch *Channel) checkBinding(add bool, b *topology.Binding) (isNew, replays bool, err error) {
	if err := ch.resolve(b); err != nil {
		return false, false, err
	}
	c := ch.conn
	kind, destination := topology.QueueKind, (*amqp.Error)(nil)
	if b.ToExchange {
		kind, destination = topology.ExchangeKind, topology.CheckNotDefaultExchange(b.Destination)
	}
	err = c.access.firstRefusal(
		c.access.may(topology.Write, kind, b.Destination),
		always(destination),
		always(topology.CheckNotDefaultExchange(b.Source)),
		c.access.may(topology.Read, topology.ExchangeKind, b.Source),
		func(s *topology.State) *amqp.Error {
			return c.access.checkTopics(s, topology.Read, s.Exchange(b.Vhost, b.Source), b.RoutingKey)
		},
		func(s *topology.State) *amqp.Error {
			if x := s.Exchange(b.Vhost, b.Source); x != nil && add {
				if malformed := topology.CheckBinding(x, b); malformed != nil {
					return malformed
				}
			}
			if add && !s.HasBinding(b) {
				isNew = true
				replays = s.Exchange(b.Vhost, b.Source).HistoryQueue() != nil
				if tooLarge := topology.CheckNewBinding(b); tooLarge != nil {
					return tooLarge
				}
			}
			if b.ToExchange {
				// A federation link binds anew at each reconnect, and would pass the history each time.
				if to := s.Exchange(b.Vhost, b.Destination); to != nil && to.Kind == topology.UpstreamExchangeKind {
					replays = false
				}
				return nil
			}
			if isReplyQueue(b.Destination) {
				return topology.NoSuchQueue(b.Vhost, b.Destination)
			}
			if q := s.Queue(b.Vhost, b.Destination); q != nil {
				return topology.CheckQueueOwner(q, c.id)
			}
			return nil
		})
	return isNew, replays, err
}

// BindAll adds bindings in one step, so no client sees only some of them. They get no history.
func (ch *Channel) BindAll(ctx context.Context, bindings []topology.Binding, answer func()) error {
	var ops []byte
	for _, b := range bindings {
		_, _, err := ch.checkBinding(true, &b)
		if err != nil {
			return err
		}
		ops, err = topology.AppendBind(ops, &b)
		if err != nil {
			return amqp.PreconditionFailed("%v", err)
		}
	}
	return ch.change(ctx, ch.conn.service.metadata.Add, ops, func(context.Context, topology.OpResult) error {
		answer()
		return nil
	})
}

// bind adds or removes a binding.
func (ch *Channel) bind(ctx context.Context, add bool, appendOp bindingOp, b topology.Binding, answer func()) error {
	isNew, replays, err := ch.checkBinding(add, &b)
	if err != nil {
		return err
	}
	c := ch.conn
	propose := c.service.metadata.Change
	if isNew {
		propose = c.service.metadata.Add
	}
	if replays {
		propose = c.service.addUnlessAlarm
	}
	ops, err := appendOp(raftgroup.TakeOps(), &b)
	if err != nil {
		return amqp.PreconditionFailed("%v", err)
	}
	return ch.change(ctx, propose, ops, func(ctx context.Context, r topology.OpResult) error {
		if replays && r.Code == topology.OK {
			copied, err := c.service.config.Replay(ctx, &b)
			c.service.counts.replayed.Add(copied)
			if err != nil {
				return err
			}
		}
		answer()
		return nil
	})
}

// addUnlessAlarm is the proposer of a binding that gets a history. A binding gets its history only
// once, so it is better refused than made without the history.
func (s *Service) addUnlessAlarm(ctx context.Context, ops []byte) ([]topology.OpResult, error) {
	if alarm := s.config.AwaitAlarm(ctx); alarm != "" {
		raftgroup.GiveOps(ops)
		return nil, amqp.PreconditionFailed("%s: a new binding can't get the recent history now", alarm).OfKind(amqp.KindAlarm)
	}
	return s.metadata.Add(ctx, ops)
}

// proposer is the type of Metadata.Change and Metadata.Add.
type proposer func(ctx context.Context, ops []byte) ([]topology.OpResult, error)

// change proposes ops to the topology. It calls the callback with the first result, if no op is refused.
func (ch *Channel) change(ctx context.Context, propose proposer, ops []byte, done func(context.Context, topology.OpResult) error) error {
	c := ch.conn
	ch.run(ctx, func(ctx context.Context) error {
		results, err := propose(ctx, ops)
		if err != nil {
			return err
		}
		for _, r := range results {
			if refusal := r.Refusal(c.vhost); refusal != nil {
				return refusal
			}
		}
		return done(ctx, results[0])
	})
	return nil
}
