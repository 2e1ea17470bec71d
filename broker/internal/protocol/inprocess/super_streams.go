package inprocess

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// CreateSuperStream creates a direct exchange, and binds the stream NAME-KEY to it for each key. The bindings come
// last and in one step, because clients keep the partitions that they see first. A second call finishes the work
// of one that has failed midway. REQUIRES: there is a key.
func (c *Client) CreateSuperStream(name string, keys []string, arguments amqp.Table) error {
	var bindings []topology.Binding
	for i, key := range keys {
		order := amqp.Table{messaging.PartitionOrder: int32(i)}
		bindings = append(bindings, topology.Binding{Source: name, Destination: name + "-" + key, RoutingKey: key, Arguments: order})
	}
	if err := c.do(nil, func() error { return c.checkNewSuperStream(name, bindings) }); err != nil {
		return err
	}
	exchange := declare.ExchangeSpec{Name: name, Type: "direct", Durable: true, Arguments: amqp.Table{messaging.SuperStream: true}}
	for i, b := range bindings {
		err := c.DeclareQueue(declare.QueueSpec{Name: b.Destination, Durable: true, Arguments: arguments, SkipCounts: true})
		if err == nil && i == 0 { // With wrong arguments, no exchange stays behind.
			err = c.DeclareExchange(exchange)
		}
		if err != nil {
			return err
		}
	}
	return c.do(nil, func() error { return c.channel.Declarer.BindAll(c.requests, bindings, func() {}) })
}

func (c *Client) checkNewSuperStream(name string, bindings []topology.Binding) error {
	if err := c.conn.Access().MayConfigureExchange(name); err != nil {
		return err
	}
	isNew := !c.conn.Catalog().IsUnfinished(name)
	if isNew && c.conn.Catalog().HasExchange(name) {
		return amqp.PreconditionFailed("there is already an exchange named '%s'", name)
	}
	for _, b := range bindings {
		if check(nil, b.Destination) != nil || b.Destination != topology.StripName(b.Destination) {
			return amqp.PreconditionFailed("the name of partition %.40q is too long, or has a line break", b.Destination)
		}
		if err := c.conn.Access().May(b.Destination, users.Configure, users.Write); err != nil {
			return err
		}
		if isNew && c.conn.Catalog().HasQueue(b.Destination) {
			return amqp.PreconditionFailed("there is already a queue named '%s'", b.Destination)
		}
	}
	return nil
}

// DeleteSuperStream deletes a super stream's partitions, and then its exchange. A stream that is bound without
// messaging.PartitionOrder is no partition, and stays.
func (c *Client) DeleteSuperStream(name string) error {
	bindings, _ := c.conn.Catalog().Partitions(name)
	bindings = slices.DeleteFunc(bindings, func(b topology.Binding) bool { return b.Arguments[messaging.PartitionOrder] == nil })
	if len(bindings) == 0 && !c.conn.Catalog().IsUnfinished(name) {
		return apitypes.NotFound("there is no super stream '%s'", name)
	}
	err := c.do(nil, func() error {
		for _, b := range bindings {
			if err := c.conn.Access().May(b.Destination, users.Configure); err != nil {
				return err
			}
		}
		return c.conn.Access().MayConfigureExchange(name)
	})
	if err != nil {
		return err
	}
	for _, b := range bindings {
		if err := c.DeleteQueue(b.Destination, false, false); err != nil {
			return err
		}
	}
	return c.DeleteExchange(name, false)
}
