package declare

import (
	"cmp"
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/access"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// ExchangeSpec describes an exchange.
type ExchangeSpec struct {
	Name, Type                    string
	Durable, AutoDelete, Internal bool
	Arguments                     amqp.Table
	// OnlyNew refuses an existing exchange with ErrExchangeExists. If several clients declare the exchange at once,
	// only one succeeds.
	OnlyNew bool
}

// ErrExchangeExists is the refusal for ExchangeSpec.OnlyNew.
var ErrExchangeExists = errors.New("the exchange exists")

// FindExchange returns nil if the exchange exists. No permission is needed.
func (d *Declarer) FindExchange(name string) error {
	c := d.Client
	name = topology.StripName(name)
	return c.Access.FirstRefusal(access.Always(topology.CheckNotDefaultExchange(name)), func(s *topology.State) *amqp.Error {
		if s.Exchange(c.Vhost, name) == nil {
			return topology.NoSuchExchange(c.Vhost, name)
		}
		return nil
	})
}

// DeclareExchange creates an exchange, or checks that the existing one is equivalent. An x-recent-history exchange
// keeps its latest messages in a queue, its history queue, which DeclareExchange declares too.
func (d *Declarer) DeclareExchange(ctx context.Context, m ExchangeSpec, answer func()) error {
	c := d.Client
	m.Name = topology.StripName(m.Name)
	var x *topology.Exchange
	find := func(s *topology.State) *amqp.Error {
		x = s.Exchange(c.Vhost, m.Name)
		return nil
	}
	wanted := &topology.Exchange{
		Vhost: c.Vhost, Name: m.Name, Kind: m.Type, Durable: m.Durable,
		AutoDelete: m.AutoDelete, Internal: m.Internal, Arguments: m.Arguments,
	}
	// RabbitMQ checks the type before the permissions. Federation links rely on this error: a link that gets it
	// declares a fanout exchange instead.
	if !topology.IsKnownKind(m.Type) {
		return topology.UnknownExchangeKind(m.Type)
	}
	err := c.Access.FirstRefusal(access.Always(topology.CheckNotDefaultExchange(m.Name)),
		c.Access.Needs(users.Configure, topology.ExchangeKind, m.Name), find)
	if err != nil {
		return err
	}
	if x != nil {
		if err := d.checkExisting(x, wanted, m.OnlyNew); err != nil {
			return err
		}
		if x.HistoryQueue() == nil {
			answer()
		} else { // An earlier declaration may have created the exchange, but not its history queue.
			d.Channel.Run(ctx, func(ctx context.Context) error { return d.declareHistory(ctx, x.Name, answer) })
		}
		return nil
	}
	if err := d.checkNewExchange(wanted); err != nil {
		return err
	}
	ops, err := topology.AppendDeclareExchange(raftgroup.TakeOps(), wanted)
	if err != nil {
		return amqp.PreconditionFailed("%v", err)
	}
	return d.change(ctx, c.Broker.Metadata.Add, ops, func(ctx context.Context, r topology.OpResult) error {
		if r.Code == topology.Exists { // Another client was faster. The result may lack the existing exchange, so look it up.
			c.Broker.Metadata.View(func(s *topology.State) { x = s.Exchange(c.Vhost, m.Name) })
			// If the exchange is deleted again by now, nothing conflicts, and wanted is compared with itself.
			if err := d.checkExisting(cmp.Or(x, wanted), wanted, m.OnlyNew); err != nil {
				return err
			}
		}
		return d.declareHistory(ctx, wanted.Name, answer)
	})
}

// checkExisting makes the checks that apply only if the exchange exists.
func (d *Declarer) checkExisting(x, wanted *topology.Exchange, onlyNew bool) error {
	if onlyNew {
		return ErrExchangeExists
	}
	if refusal := topology.CheckExchangeEquivalent(x, wanted); refusal != nil {
		return refusal
	}
	if refusal := d.checkIgnored("exchange", x.Name, x.Arguments, wanted.Arguments); refusal != nil {
		return refusal
	}
	return nil
}

// declareHistory declares an exchange's history queue, if the exchange's type has one. It calls the
// callback unless there is an error.
func (d *Declarer) declareHistory(ctx context.Context, exchange string, done func()) error {
	c := d.Client
	var wanted *topology.Queue
	c.Broker.Metadata.View(func(s *topology.State) { wanted = s.Exchange(c.Vhost, exchange).HistoryQueue() })
	if wanted != nil {
		if _, _, err := c.Broker.Metadata.DeclareQueue(ctx, *wanted); err != nil {
			return err
		}
	}
	done()
	return nil
}

// checkNewExchange makes the checks that apply only if the exchange doesn't exist yet.
func (d *Declarer) checkNewExchange(wanted *topology.Exchange) error {
	c := d.Client
	invalid := topology.CheckNewExchange(wanted)
	if invalid != nil && invalid.Kind == "" { // Kind is the error's class. Only errors about arguments lack one.
		invalid = invalid.OfKind(amqp.KindInvalidArgument)
	}
	checks := []func(*topology.State) *amqp.Error{
		access.Always(topology.CheckNewExchangeName(wanted.Name)), access.Always(invalid),
	}
	if alternate, ok := wanted.Arguments["alternate-exchange"].(string); ok {
		checks = append(checks, c.Access.Needs(users.Read, topology.ExchangeKind, wanted.Name),
			c.Access.Needs(users.Write, topology.ExchangeKind, alternate))
	}
	if q := wanted.HistoryQueue(); q != nil {
		checks = append(checks, func(s *topology.State) *amqp.Error { return s.CheckQueueLimit(q).Refusal(q.Vhost) })
	}
	return c.Access.FirstRefusal(checks...)
}

// DeleteExchange deletes an exchange, if it exists.
func (d *Declarer) DeleteExchange(ctx context.Context, name string, ifUnused bool, answer func()) error {
	c := d.Client
	name = topology.StripName(name)
	if err := c.mayDeleteExchange(name); err != nil {
		return err
	}
	ops := topology.AppendDeleteExchange(raftgroup.TakeOps(), c.Vhost, name, ifUnused)
	var held uint64
	countAndDelete := func(ctx context.Context, ops []byte) (_ []topology.OpResult, err error) {
		if held, err = c.heldForDeletion(ctx, name, ifUnused); err != nil {
			return nil, err
		}
		return c.Broker.Metadata.Change(ctx, ops)
	}
	return d.change(ctx, countAndDelete, ops, func(context.Context, topology.OpResult) error {
		if held > 0 {
			c.Log.Warn("an exchange was deleted with its delayed messages", "vhost", c.Vhost, "exchange", name, "messages", held)
		}
		answer()
		return nil
	})
}

func (c *Client) mayDeleteExchange(name string) error {
	return c.Access.FirstRefusal(access.Always(topology.CheckExchangeDeletion(c.Vhost, name)),
		c.Access.Needs(users.Configure, topology.ExchangeKind, name))
}

// CheckExchangeDeletion makes the checks of DeleteExchange, except for those of the topology's op.
func (d *Declarer) CheckExchangeDeletion(ctx context.Context, name string, ifUnused bool) error {
	name = topology.StripName(name)
	if err := d.Client.mayDeleteExchange(name); err != nil || !ifUnused {
		return err
	}
	d.Channel.Run(ctx, func(ctx context.Context) error {
		_, err := d.Client.heldForDeletion(ctx, name, ifUnused)
		return err
	})
	return nil
}
