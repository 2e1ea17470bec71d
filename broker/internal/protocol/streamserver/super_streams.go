package streamserver

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

const (
	// A client waits for up to creationWait while another one creates the same super stream.
	creationWait = 5 * time.Second
)

// createSuperStream creates a direct exchange, and the streams that it is bound to. Only the client that has
// created the exchange goes on. After a refusal, it deletes what it has created, unless that holds messages.
func (c *connection) createSuperStream(ctx context.Context, r *proto.Request) error {
	if !isName(r.Stream) || len(r.Streams) == 0 || len(r.Streams) > messaging.MaxPartitions || len(r.Keys) != len(r.Streams) ||
		slices.ContainsFunc(r.Keys, func(key string) bool { return len(key) > maxName }) {
		return proto.PreconditionFailed
	}
	ch := c.control
	if err := c.Access().MayConfigureExchange(r.Stream); err != nil {
		return err
	}
	if c.Catalog().HasExchange(r.Stream) {
		return c.finishExisting(ctx, r)
	}
	if slices.ContainsFunc(r.Streams, c.Catalog().HasQueue) && !c.Catalog().HasExchange(r.Stream) { // Another client may have begun meanwhile.
		return proto.StreamExists
	}
	spec := declare.ExchangeSpec{Name: r.Stream, Type: "direct", Durable: true, Arguments: amqp.Table{messaging.SuperStream: true}, OnlyNew: true}
	err := ch.finish(ch.Declarer.DeclareExchange(ctx, spec, func() {}))
	if errors.Is(err, declare.ErrExchangeExists) {
		return c.finishExisting(ctx, r)
	}
	if err != nil {
		return err
	}
	created, err := c.createPartitions(ctx, r)
	// After other errors the bindings may still come, and the client's next attempt finishes the work.
	if err != nil && codeOf(err) != proto.InternalError && c.Catalog().IsUnfinished(r.Stream) {
		_ = c.deleteAll(ctx, r.Stream, created, true) // The first error says more.
	}
	return err
}

// createPartitions binds all streams in one step, because clients keep the list of partitions that they see first.
func (c *connection) createPartitions(ctx context.Context, r *proto.Request) (created []string, _ error) {
	var bindings []topology.Binding
	for i, name := range r.Streams {
		err := c.create(ctx, name, r.Properties)
		if err == nil {
			created = append(created, name)
		} else if err != proto.StreamExists { // A stream may have two keys.
			return created, err
		}
		order := amqp.Table{messaging.PartitionOrder: int32(i)}
		bindings = append(bindings, topology.Binding{Source: r.Stream, Destination: name, RoutingKey: r.Keys[i], Arguments: order})
	}
	return created, c.control.finish(c.control.Declarer.BindAll(ctx, bindings, func() {}))
}

// finishExisting returns StreamExists once a super stream has its partitions, because a client asks for them
// next. It creates them if their creator seems to be lost.
func (c *connection) finishExisting(ctx context.Context, r *proto.Request) (err error) {
	brief, cancel := context.WithTimeout(ctx, creationWait)
	defer cancel()
	err = c.AwaitFinished(brief, r.Stream)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		_, err = c.createPartitions(ctx, r)
		return cmp.Or(err, error(proto.StreamExists))
	}
	if err == nil && !c.Catalog().HasExchange(r.Stream) { // Its creator was refused.
		return c.createSuperStream(ctx, r)
	}
	return cmp.Or(err, error(proto.StreamExists))
}

func (c *connection) deleteSuperStream(ctx context.Context, name string) error {
	if err := c.Access().MayConfigureExchange(name); err != nil {
		return err
	}
	if err := c.catchUp(ctx); err != nil {
		return err
	}
	streams, exists := c.streamsOf(name)
	if !exists {
		return proto.NoStream
	}
	for _, stream := range streams {
		if err := c.Access().May(stream, users.Configure); err != nil {
			return err
		}
	}
	return c.deleteAll(ctx, name, streams, false)
}

// deleteAll deletes the exchange last, so that a client can repeat a deletion that has failed midway.
func (c *connection) deleteAll(ctx context.Context, exchange string, streams []string, ifEmpty bool) error {
	ch := c.control
	for _, name := range streams {
		if err := ch.finish(ch.Declarer.DeleteQueue(ctx, name, false, ifEmpty, func(uint32) {})); err != nil {
			return err
		}
	}
	return ch.finish(ch.Declarer.DeleteExchange(ctx, exchange, false, func() {}))
}

// streamsOf returns a super stream's partitions in order.
func (c *connection) streamsOf(super string) (streams []string, exists bool) {
	bindings, exists := c.Catalog().Partitions(super)
	for _, b := range bindings {
		streams = append(streams, b.Destination)
	}
	return streams, exists
}

// partitions handles Partitions and Route. Clients keep the answers, and the number of partitions decides
// where each key goes. They ask for a route for each key, so only an empty route is checked.
func (c *connection) partitions(ctx context.Context, r *proto.Request) error {
	if len(r.Text) > maxName {
		return proto.PreconditionFailed
	}
	lookUp := func() ([]string, bool) {
		if r.Key == proto.Route {
			return c.Catalog().StreamsFor(r.Stream, r.Text)
		}
		return c.streamsOf(r.Stream)
	}
	streams, exists := lookUp()
	if r.Key == proto.Partitions || len(streams) == 0 {
		if err := c.catchUp(ctx); err != nil {
			return err
		}
		streams, exists = lookUp()
	}
	if !exists {
		return proto.NoStream
	}
	c.answer(proto.OK, streams)
	return nil
}
