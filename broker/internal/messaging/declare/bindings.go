package declare

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/access"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Bind adds a binding in the connection's vhost. An empty queue name stands for the channel's last
// declared queue.
func (d *Declarer) Bind(ctx context.Context, b topology.Binding, answer func()) error {
	return d.ChangeBindingIf(ctx, nil, b, true, answer)
}

// Unbind undoes Bind.
func (d *Declarer) Unbind(ctx context.Context, b topology.Binding, answer func()) error {
	return d.ChangeBindingIf(ctx, nil, b, false, answer)
}

// CheckUnbind makes the checks of Unbind.
func (d *Declarer) CheckUnbind(b topology.Binding) error {
	_, _, err := d.checkBinding(false, &b)
	return err
}

// ChangeBindingIf is Bind if add is set, and otherwise Unbind. The condition is an encoded prefix for the op, from
// topology.AppendIfHolder: the change then applies only while the client still holds its MQTT session. An empty
// condition always holds.
func (d *Declarer) ChangeBindingIf(ctx context.Context, condition []byte, b topology.Binding, add bool, answer func()) error {
	isNew, replays, err := d.checkBinding(add, &b)
	if err != nil {
		return err
	}
	c := d.Client
	propose, appendOp := c.Broker.Metadata.Change, topology.AppendBind
	switch {
	case !add:
		appendOp = topology.AppendUnbind
	case replays:
		propose = after(d.Channel.EnteredHistory(), c.Broker.addUnlessAlarm)
	case isNew:
		propose = c.Broker.Metadata.Add // Unlike Change, Add checks that there is room for a new object.
	case len(condition) == 0: // Only the log can check a condition.
		propose = c.Broker.changeUnlessBound(&b)
	}
	ops, err := appendOp(append(raftgroup.TakeOps(), condition...), &b)
	if err != nil {
		return amqp.PreconditionFailed("%v", err)
	}
	return d.change(ctx, propose, ops, func(ctx context.Context, r topology.OpResult) error {
		// If another client has made the same binding first, the code is Exists, and that client does the replay.
		if replays && r.Code == topology.OK {
			copied, err := c.Broker.Replay(ctx, &b)
			c.Broker.Replayed.Add(copied)
			if err != nil {
				return err
			}
		}
		answer()
		return nil
	})
}

// BindAll adds bindings in one step, so no client sees only some of them. No exchange's history is replayed to these
// bindings.
func (d *Declarer) BindAll(ctx context.Context, bindings []topology.Binding, answer func()) error {
	var ops []byte
	for _, b := range bindings {
		_, _, err := d.checkBinding(true, &b)
		if err != nil {
			return err
		}
		ops, err = topology.AppendBind(ops, &b)
		if err != nil {
			return amqp.PreconditionFailed("%v", err)
		}
	}
	return d.change(ctx, d.Client.Broker.Metadata.Add, ops, func(context.Context, topology.OpResult) error {
		answer()
		return nil
	})
}

// resolve completes a binding that a client has sent.
func (d *Declarer) resolve(b *topology.Binding) error {
	b.Vhost, b.Source = d.Client.Vhost, topology.StripName(b.Source)
	if b.ToExchange {
		b.Destination = topology.StripName(b.Destination)
		return nil
	}
	name, err := d.queueNamed(b.Destination)
	if b.Destination == "" && b.RoutingKey == "" {
		b.RoutingKey = name // If both are empty, the routing key is the queue's name, as in RabbitMQ.
	}
	b.Destination = name
	return err
}

// checkBinding resolves a binding, and makes the same checks in the same order as RabbitMQ (rabbit_channel,
// binding_action). It reports whether the request creates the binding, and whether the source exchange's history
// must be replayed to it.
func (d *Declarer) checkBinding(add bool, b *topology.Binding) (isNew, replays bool, err error) {
	if err := d.resolve(b); err != nil {
		return false, false, err
	}
	c := d.Client
	kind := topology.QueueKind
	var badDestination *amqp.Error
	if b.ToExchange {
		kind, badDestination = topology.ExchangeKind, topology.CheckNotDefaultExchange(b.Destination)
	}
	err = c.Access.FirstRefusal(
		c.Access.Needs(users.Write, kind, b.Destination),
		access.Always(badDestination),
		access.Always(topology.CheckNotDefaultExchange(b.Source)),
		c.Access.Needs(users.Read, topology.ExchangeKind, b.Source),
		access.Always(d.checkEventReader(add, b)),
		func(s *topology.State) *amqp.Error {
			return c.Access.CheckTopics(s, users.Read, s.Exchange(b.Vhost, b.Source), b.RoutingKey)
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
				// A federation link binds anew at each reconnect, and would forward the history again each time. So
				// the link's own exchange gets no replay.
				if to := s.Exchange(b.Vhost, b.Destination); to != nil && to.Kind == topology.UpstreamExchangeKind {
					replays = false
				}
				return nil
			}
			if IsReplyQueue(b.Destination) { // Reply queues are hidden from clients.
				return topology.NoSuchQueue(b.Vhost, b.Destination)
			}
			if q := s.Queue(b.Vhost, b.Destination); q != nil {
				return topology.CheckQueueOwner(q, c.ID)
			}
			return nil
		})
	return isNew, replays, err
}

// checkEventReader keeps the events for administrators, because they tell of all vhosts and users. In a vhost that the
// operator has named for the events, its permissions say who may read them.
func (d *Declarer) checkEventReader(add bool, b *topology.Binding) *amqp.Error {
	c := d.Client
	if !add || b.Source != topology.EventExchange || b.Vhost == c.Broker.EventVhost || c.Access.HasTag(users.Administrator) {
		return nil
	}
	return amqp.AccessRefused("exchange '%s' tells of all vhosts, so a binding needs the tag administrator, "+
		"unless --event-vhost names the exchange's vhost", b.Source)
}

// after delays a bind until the client's earlier publishes to a history are answered. Otherwise such a publish would see
// the new binding, and the queue would get the message twice: see topology.Entrant. The channel may be nil.
func after(entered <-chan struct{}, propose proposer) proposer {
	if entered == nil {
		return propose
	}
	return func(ctx context.Context, ops []byte) ([]topology.OpResult, error) {
		select {
		case <-entered:
			return propose(ctx, ops)
		case <-ctx.Done():
			raftgroup.GiveOps(ops)
			return nil, ctx.Err()
		}
	}
}

// addUnlessAlarm is like Metadata.Add, for a binding that needs a replay. An alarm would block the replay, so the
// binding is refused during an alarm. Making the binding anyway would lose the history: only a new binding gets a
// replay, and the client's retry would find that the binding exists.
func (b *Broker) addUnlessAlarm(ctx context.Context, ops []byte) ([]topology.OpResult, error) {
	if alarm := b.AwaitAlarm(ctx); alarm != "" {
		raftgroup.GiveOps(ops)
		return nil, amqp.PreconditionFailed("%s: a new binding can't get the recent history now", alarm).OfKind(amqp.KindAlarm)
	}
	return b.Metadata.Add(ctx, ops)
}

// changeUnlessBound returns the proposer for a binding that this broker has already. Many clients repeat their binds at
// each connect, or before each publish, and an entry in the topology's log would cost every broker an fsync. So the ops
// are proposed only if the binding turns out to be gone.
func (b *Broker) changeUnlessBound(binding *topology.Binding) proposer {
	return func(ctx context.Context, ops []byte) ([]topology.OpResult, error) {
		exists, err := b.Metadata.ConfirmBinding(ctx, binding)
		if err == nil && !exists {
			return b.Metadata.Change(ctx, ops)
		}
		raftgroup.GiveOps(ops)
		return []topology.OpResult{{Code: topology.Exists}}, err
	}
}
