package amqp091

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/group/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func (ch *channel) exchangeDeclare(ctx context.Context, m *amqp.ExchangeDeclare) error {
	c := ch.conn
	m.Exchange = topology.StripName(m.Exchange)
	answer := func() { ch.replyUnless(m.NoWait, &amqp.ExchangeDeclareOk{}) }
	var x *topology.Exchange
	find := func(s *topology.State) *amqp.Error {
		x = s.Exchange(c.vhost, m.Exchange)
		return nil
	}
	if m.Passive {
		err := c.firstRefusal(always(topology.CheckNotDefaultExchange(m.Exchange)), find)
		switch {
		case err != nil:
			return err
		case x == nil:
			return topology.NoSuchExchange(c.vhost, m.Exchange)
		}
		answer()
		return nil
	}
	wanted := &topology.Exchange{
		Vhost: c.vhost, Name: m.Exchange, Kind: m.Type, Durable: m.Durable,
		AutoDelete: m.AutoDelete, Internal: m.Internal, Arguments: m.Arguments,
	}
	// RabbitMQ checks the type first. After this error, a federation link declares a fanout exchange instead.
	if !topology.IsKnownKind(m.Type) || topology.CheckExchangeLevel(c.server.metadata.FormatLevel(), wanted) != nil {
		return topology.UnknownExchangeKind(m.Type)
	}
	err := c.firstRefusal(always(topology.CheckNotDefaultExchange(m.Exchange)),
		c.may(topology.Configure, topology.ExchangeKind, m.Exchange), find)
	if err != nil {
		return err
	}
	if x != nil {
		if refusal := topology.CheckExchangeEquivalent(x, wanted); refusal != nil {
			return refusal
		}
		if refusal := c.checkIgnored("exchange", x.Name, x.Arguments, wanted.Arguments); refusal != nil {
			return refusal
		}
		if x.HistoryQueue() == nil {
			answer()
		} else { // An earlier declaration may have ended between the exchange and its history queue.
			ch.run(ctx, m.ID(), func(ctx context.Context) error { return c.declareHistory(ctx, x.Name, answer) })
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
	return ch.change(ctx, m.ID(), c.server.metadata.Add, ops, func(ctx context.Context, r topology.OpResult) error {
		if r.Code == topology.Exists {
			if refusal := topology.CheckExchangeEquivalent(r.Exchange, wanted); refusal != nil {
				return refusal
			}
		}
		return c.declareHistory(ctx, wanted.Name, answer)
	})
}

// declareHistory declares an exchange's history queue, if the exchange's type has one. It calls the
// callback unless there is an error.
func (c *connection) declareHistory(ctx context.Context, exchange string, done func()) error {
	var wanted *topology.Queue
	c.server.metadata.View(func(s *topology.State) { wanted = s.Exchange(c.vhost, exchange).HistoryQueue() })
	if wanted != nil {
		if _, _, err := c.server.metadata.DeclareQueue(ctx, *wanted); err != nil {
			return err
		}
	}
	done()
	return nil
}

// checkNewExchange makes the checks that apply only if the exchange doesn't exist yet.
func (ch *channel) checkNewExchange(wanted *topology.Exchange) error {
	c := ch.conn
	checks := []func(*topology.State) *amqp.Error{
		always(topology.CheckNewExchangeName(wanted.Name)), always(topology.CheckNewExchange(wanted)),
	}
	if alternate, ok := wanted.Arguments["alternate-exchange"].(string); ok {
		checks = append(checks, c.may(topology.Read, topology.ExchangeKind, wanted.Name),
			c.may(topology.Write, topology.ExchangeKind, alternate))
	}
	if q := wanted.HistoryQueue(); q != nil {
		checks = append(checks, func(s *topology.State) *amqp.Error { return s.CheckQueueLimit(q.Vhost, q.Name).Refusal(q.Vhost) })
	}
	return c.firstRefusal(checks...)
}

func (ch *channel) exchangeDelete(ctx context.Context, m *amqp.ExchangeDelete) error {
	c := ch.conn
	m.Exchange = topology.StripName(m.Exchange)
	err := c.firstRefusal(always(topology.CheckExchangeDeletion(c.vhost, m.Exchange)),
		c.may(topology.Configure, topology.ExchangeKind, m.Exchange))
	if err != nil {
		return err
	}
	ops := topology.AppendDeleteExchange(raftgroup.TakeOps(), c.vhost, m.Exchange, m.IfUnused)
	return ch.change(ctx, m.ID(), c.server.metadata.Change, ops, func(context.Context, topology.OpResult) error {
		ch.replyUnless(m.NoWait, &amqp.ExchangeDeleteOk{})
		return nil
	})
}

func (ch *channel) exchangeBind(ctx context.Context, m *amqp.ExchangeBind) error {
	return ch.bind(ctx, m.ID(), m.NoWait, &amqp.ExchangeBindOk{}, topology.Binding{
		Vhost: ch.conn.vhost, Source: topology.StripName(m.Source), ToExchange: true,
		Destination: topology.StripName(m.Destination), RoutingKey: m.RoutingKey, Arguments: m.Arguments,
	})
}

func (ch *channel) exchangeUnbind(ctx context.Context, m *amqp.ExchangeUnbind) error {
	return ch.bind(ctx, m.ID(), m.NoWait, &amqp.ExchangeUnbindOk{}, topology.Binding{
		Vhost: ch.conn.vhost, Source: topology.StripName(m.Source), ToExchange: true,
		Destination: topology.StripName(m.Destination), RoutingKey: m.RoutingKey, Arguments: m.Arguments,
	})
}

// bind adds or removes a binding and sends the given bind-ok or unbind-ok, unless noWait is set. It
// makes the same checks in the same order as RabbitMQ (rabbit_channel, binding_action).
func (ch *channel) bind(ctx context.Context, id amqp.MethodID, noWait bool, ok amqp.Method, b topology.Binding) error {
	c, add := ch.conn, id == amqp.IDQueueBind || id == amqp.IDExchangeBind
	kind, destination := topology.QueueKind, (*amqp.Error)(nil)
	propose := c.server.metadata.Change // for an unbind, or a binding that already exists
	replays := false
	if b.ToExchange {
		kind, destination = topology.ExchangeKind, topology.CheckNotDefaultExchange(b.Destination)
	}
	err := c.firstRefusal(
		c.may(topology.Write, kind, b.Destination),
		always(destination),
		always(topology.CheckNotDefaultExchange(b.Source)),
		c.may(topology.Read, topology.ExchangeKind, b.Source),
		func(s *topology.State) *amqp.Error {
			return s.CheckTopics(c.user, topology.Read, s.Exchange(b.Vhost, b.Source), b.RoutingKey)
		},
		func(s *topology.State) *amqp.Error {
			if x := s.Exchange(b.Vhost, b.Source); x != nil && add {
				if malformed := topology.CheckBinding(x, &b); malformed != nil {
					return malformed
				}
			}
			if add && !s.HasBinding(&b) {
				propose, replays = c.server.metadata.Add, s.Exchange(b.Vhost, b.Source).HistoryQueue() != nil
				if tooLarge := topology.CheckNewBinding(&b); tooLarge != nil {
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
	if err != nil {
		return err
	}
	appendOp := topology.AppendBind
	if !add {
		appendOp = topology.AppendUnbind
	}
	ops, err := appendOp(raftgroup.TakeOps(), &b)
	if err != nil {
		return amqp.PreconditionFailed("%v", err)
	}
	if replays {
		propose = c.addUnlessAlarm
	}
	return ch.change(ctx, id, propose, ops, func(ctx context.Context, r topology.OpResult) error {
		if replays && r.Code == topology.OK {
			copied, err := c.server.config.Replay(ctx, &b)
			c.server.counts.replayed.Add(copied)
			if err != nil {
				return err
			}
		}
		ch.replyUnless(noWait, ok)
		return nil
	})
}

// addUnlessAlarm is the proposer of a binding that gets a history. A binding gets its history only
// once, so it is better refused than made without the history.
func (c *connection) addUnlessAlarm(ctx context.Context, ops []byte) ([]topology.OpResult, error) {
	if alarm := c.server.config.AwaitAlarm(ctx); alarm != "" {
		raftgroup.GiveOps(ops)
		return nil, amqp.PreconditionFailed("%s: a new binding can't get the recent history now", alarm)
	}
	return c.server.metadata.Add(ctx, ops)
}

// proposer is the type of Metadata.Change and Metadata.Add.
type proposer func(ctx context.Context, ops []byte) ([]topology.OpResult, error)

// change proposes one op to the topology. It calls the callback if the op is applied and not refused.
func (ch *channel) change(ctx context.Context, id amqp.MethodID, propose proposer, ops []byte, done func(context.Context, topology.OpResult) error) error {
	c := ch.conn
	ch.run(ctx, id, func(ctx context.Context) error {
		results, err := propose(ctx, ops)
		if err != nil {
			return err
		}
		var r topology.OpResult
		if len(results) > 0 {
			r = results[0]
		}
		if refusal := r.Refusal(c.vhost); refusal != nil {
			return refusal
		}
		return done(ctx, r)
	})
	return nil
}
