package copier

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/tables"
)

// remote makes changes at the old broker over AMQP, which needs no tag. It holds one connection at most,
// and only while there is work, because hosted services limit the number of connections.
type remote struct {
	dial func(ctx context.Context, vhost string) (*pumps.End, error)
	end  *pumps.End
	// unreachable holds the error of each vhost whose connection has failed in this round.
	unreachable map[string]error
}

// do calls fn with a channel in a vhost. It returns the old broker's refusal, or any other failure as err.
func (r *remote) do(ctx context.Context, vhost string, fn func(*amqp091.Channel) error) (refusal *amqp091.Error, err error) {
	if r.end != nil && (r.end.Vhost != vhost || r.end.Connection.IsClosed()) {
		r.close()
	}
	if r.end == nil && r.unreachable[vhost] == nil {
		r.end, r.unreachable[vhost] = r.dial(ctx, vhost)
	}
	if err := r.unreachable[vhost]; err != nil {
		return nil, err
	}
	if r.end.Channel.IsClosed() {
		ch, err := r.end.Connection.Channel()
		if err != nil {
			return nil, err
		}
		r.end.Channel = ch
	}
	if err = fn(r.end.Channel); errors.As(err, &refusal) && refusal.Server && refusal.Code != amqp091.ConnectionForced {
		return refusal, nil
	}
	return nil, err
}

func (r *remote) close() {
	if r.end != nil {
		r.end.Close()
		r.end = nil
	}
}

// inOrder sorts objects by vhost. Within a vhost, bindings come last.
func inOrder(in inventory) []object {
	rank := map[string]int{exchangeKind: 0, queueKind: 1, bindingKind: 2}
	return base.Sorted(maps.Keys(in), func(a, b object) int {
		return cmp.Or(cmp.Compare(a.vhost, b.vhost), cmp.Compare(rank[a.kind], rank[b.kind]), cmp.Compare(a.name, b.name), cmp.Compare(a.detail, b.detail))
	})
}

// changeOldBroker copies additions and unbindings to the old broker. It also removes from d.cluster each unbinding
// that the old broker does not confirm.
func (c *Copier) changeOldBroker(ctx context.Context, d *difference) (failure error) {
	if c.config.Dial == nil {
		clear(d.cluster.unbind)
		return nil
	}
	r := &remote{dial: c.config.Dial, unreachable: make(map[string]error)}
	defer r.close()
	try := func(o object, what string, fn func(*amqp091.Channel) error) bool {
		refusal, err := r.do(ctx, o.vhost, fn)
		if refusal != nil {
			c.refuse(o, "the old broker refuses to "+what+" it: "+refusal.Reason)
		} else if err != nil && failure == nil {
			failure = fmt.Errorf("%s the %s '%s' in '%s' at the old broker: %w", what, o.kind, o.name, o.vhost, err)
		}
		return refusal == nil && err == nil
	}
	for _, o := range inOrder(d.oldBroker.add) {
		if try(o, "declare", func(ch *amqp091.Channel) error { return declare(ch, d.oldBroker.add[o]) }) {
			c.known[o.fingerprint()] = shared
		}
	}
	for _, o := range inOrder(d.oldBroker.unbind) {
		b := d.oldBroker.unbind[o].(*topology.Binding)
		if try(o, "remove", func(ch *amqp091.Channel) error { return unbind(ch, b) }) {
			if err := c.checkUnbound(ctx, b); err != nil {
				c.refuse(o, "the old broker does not remove it: "+err.Error())
				continue
			}
			delete(c.known, o.fingerprint()) // If a client binds again, that binding is new.
		}
	}
	// While a queue's node is down, RabbitMQ may list the queue without its bindings. That is no unbinding.
	// The first round probes too, so the second round's list is newer than a probe that has succeeded.
	for _, o := range inOrder(d.cluster.doubted) {
		refusal, err := r.do(ctx, o.vhost, func(ch *amqp091.Channel) error { return probe(ch, d.cluster.doubted[o].(*topology.Binding)) })
		if refusal != nil || err != nil {
			delete(d.cluster.unbind, o)
			delete(c.missing, o.fingerprint())
		}
	}
	return failure
}

// checkUnbound fails if a binding has remained. RabbitMQ ignores an unbinding over AMQP unless the arguments
// have the same types, and nested tables the same order. The export shows neither.
func (c *Copier) checkUnbound(ctx context.Context, b *topology.Binding) error {
	if len(b.Arguments) == 0 {
		return nil
	}
	return c.config.CheckUnbound(ctx, b, func(arguments map[string]any) bool {
		RestoreVoids(arguments)
		return bytes.Equal(canonical(arguments), canonical(b.Arguments))
	})
}

// probe fails unless the destination of a binding is available.
func probe(ch *amqp091.Channel, b *topology.Binding) error {
	if b.ToExchange {
		return ch.ExchangeDeclarePassive(b.Destination, amqp091.ExchangeFanout, true, false, false, false, nil)
	}
	_, err := ch.QueueDeclarePassive(b.Destination, true, false, false, false, nil)
	return err
}

func declare(ch *amqp091.Channel, definition any) (err error) {
	switch v := definition.(type) {
	case *topology.Exchange:
		err = ch.ExchangeDeclare(v.Name, v.Kind, v.Durable, v.AutoDelete, v.Internal, false, tables.ForClient(v.Arguments))
	case *topology.Queue:
		_, err = ch.QueueDeclare(v.Name, v.Durable, false, false, false, tables.ForClient(v.Arguments))
	case *topology.Binding:
		if v.ToExchange {
			return ch.ExchangeBind(v.Destination, v.RoutingKey, v.Source, false, tables.ForClient(v.Arguments))
		}
		err = ch.QueueBind(v.Destination, v.RoutingKey, v.Source, false, tables.ForClient(v.Arguments))
	}
	return err
}

func unbind(ch *amqp091.Channel, b *topology.Binding) error {
	if b.ToExchange {
		return ch.ExchangeUnbind(b.Destination, b.RoutingKey, b.Source, false, tables.ForClient(b.Arguments))
	}
	return ch.QueueUnbind(b.Destination, b.RoutingKey, b.Source, tables.ForClient(b.Arguments))
}
