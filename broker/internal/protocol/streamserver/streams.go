package streamserver

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strconv"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// isName reports whether a new stream or super stream may have the name.
func isName(name string) bool {
	return name != "" && len(name) <= maxName && name == topology.StripName(name) && topology.CheckNewQueueName(name) == nil
}

// arguments returns a stream's arguments in the form of AMQP. As in RabbitMQ, unknown ones are ignored.
func (c *connection) arguments(given map[string]string) (amqp.Table, error) {
	table := amqp.Table{"x-queue-type": "stream"}
	for key, value := range given {
		switch key {
		case "max-age", "queue-leader-locator":
			table["x-"+key] = value
		case "max-length-bytes", "stream-max-segment-size-bytes", "stream-filter-size-bytes", "initial-cluster-size":
			n, err := strconv.ParseInt(value, 10, 64)
			if err != nil {
				return nil, amqp.PreconditionFailed("%s %.40q: want a number", key, value)
			}
			table["x-"+key] = n
		default:
			c.warnOnce("a stream's argument is unknown, and has no effect", "argument", key)
		}
	}
	return table, nil
}

// create returns StreamExists for a stream with the same arguments, and PreconditionFailed for others.
func (c *connection) create(ctx context.Context, name string, given map[string]string) error {
	if !isName(name) {
		return proto.PreconditionFailed
	}
	table, err := c.arguments(given)
	if err != nil {
		return err
	}
	if c.Catalog().Queue(name) != nil { // It may be deleted by now.
		if err := c.catchUp(ctx); err != nil {
			return err
		}
	}
	created := false
	spec := declare.QueueSpec{Name: name, Durable: true, Arguments: table, SkipCounts: true}
	err = c.control.finish(c.control.Declarer.DeclareQueue(ctx, spec, func(q declare.QueueInfo) { created = q.Created }))
	if err == nil && !created {
		return proto.StreamExists
	}
	return err
}

func (c *connection) delete(ctx context.Context, name string) error {
	if _, err := c.find(ctx, name, users.Configure); err != nil {
		return err
	}
	return c.control.finish(c.control.Declarer.DeleteQueue(ctx, name, false, false, func(uint32) {}))
}

// metadata says at which brokers clients should use streams. Any broker would do, but the leader saves a
// publisher one hop, and a replica saves a consumer one. Another broker stands in for a leader that is not listed.
//
// Without a stream's majority it names no broker, as RabbitMQ does during an election. Clients then ask again.
func (c *connection) metadata(ctx context.Context, r *proto.Request) {
	const noLeader = ^uint16(0)
	s, missing := c.server, proto.NoStream
	if slices.ContainsFunc(r.Streams, func(name string) bool { return c.Catalog().Queue(name) == nil }) && c.catchUp(ctx) != nil {
		missing = proto.StreamUnavailable
	}
	addresses := s.serving()
	brokers := slices.Sorted(maps.Keys(addresses))
	fields := proto.Append(nil, r.Correlation, len(brokers))
	for i, name := range brokers {
		host, text, _ := net.SplitHostPort(addresses[name])
		port, _ := strconv.ParseUint(text, 10, 16)
		fields = proto.Append(fields, uint16(i), host, uint32(port))
	}
	fields = proto.Append(fields, len(r.Streams))
	for _, name := range r.Streams {
		q := c.Catalog().Queue(name)
		if q == nil || !q.IsStream() {
			fields = proto.Append(fields, name, missing, noLeader, 0)
			continue
		}
		if c.LacksMajority(q.Group) {
			fields = proto.Append(fields, name, proto.OK, noLeader, 0)
			continue
		}
		leader := s.Leader(q.Group)
		if addresses[leader] == "" {
			leader = s.standIn(brokers)
		}
		replicas := slices.DeleteFunc(slices.Sorted(slices.Values(s.Replicas(q.Group))), func(name string) bool { return name == leader || addresses[name] == "" })
		fields = proto.Append(fields, name, proto.OK, uint16(slices.Index(brokers, leader)), len(replicas))
		for _, name := range replicas {
			fields = proto.Append(fields, uint16(slices.Index(brokers, name)))
		}
	}
	c.send(proto.Metadata|proto.Response, proto.Raw(fields))
}

// serving is like Advertised, but leaves out drained brokers, unless there are no others.
func (s *Server) serving() map[string]string {
	all := s.Advertised(s.scheme)
	serving := maps.Clone(all)
	maps.DeleteFunc(serving, func(name, _ string) bool { return s.IsDrained(name) })
	if len(serving) == 0 {
		return all
	}
	return serving
}

// standIn returns one of the listed brokers, if possible this one.
func (s *Server) standIn(listed []string) string {
	if len(listed) == 0 || slices.Contains(listed, s.Broker) {
		return s.Broker
	}
	return listed[0]
}

// find returns a stream on which the user has a permission.
func (c *connection) find(ctx context.Context, name string, action users.Action) (*topology.Queue, error) {
	if name == "" || len(name) > maxName { // For a channel, "" would name the queue that it has declared last.
		return nil, proto.NoStream
	}
	q, err := c.findHere(name, action)
	if codeOf(err) != proto.NoStream {
		return q, err
	}
	if err := c.catchUp(ctx); err != nil {
		return nil, err
	}
	return c.findHere(name, action)
}

func (c *connection) findHere(name string, action users.Action) (*topology.Queue, error) {
	q, err := c.control.FindStream(name, action)
	if e, is := errors.AsType[*amqp.Error](err); is && e.Code == amqp.CodeResourceLocked { // An exclusive queue is no stream.
		return nil, proto.NoStream
	}
	return q, err
}

// onCurrentStream runs a handler that asks the stream's leader. If the leader lacks the stream that this broker
// knows, a new one may have its name. So the handler runs once more, after this broker has caught up.
func (c *connection) onCurrentStream(ctx context.Context, r *proto.Request, handler func(context.Context, *proto.Request) error) error {
	wasKnown := c.Catalog().Queue(r.Stream) != nil
	err := handler(ctx, r)
	if !wasKnown || codeOf(err) != proto.NoStream {
		return err
	}
	if err := c.catchUp(ctx); err != nil {
		c.refuseForNow(err)
		return nil
	}
	return handler(ctx, r)
}

// catchUp must precede the answer NoStream, after which clients give up. This broker may have missed the
// stream's creation. It costs an entry in the topology's log.
func (c *connection) catchUp(ctx context.Context) error {
	c.control.CatchUp(ctx)
	return c.control.finish(nil)
}
