package streamserver

import (
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// The number of a channel in lists and logs is one of these plus the id of its publisher or subscription.
const firstPublisher, firstSubscription = 1000, 2000

// channel is what publishers and subscriptions share. It implements messaging.Sink, and they override the
// methods for their output.
type channel struct {
	*messaging.Channel
	transport.Requests
	transport.Unused
	conn    *connection
	id      uint8
	stream  *topology.Queue
	unwatch func() // stops watching for the stream's deletion
	closed  bool
}

// open opens the channel of a publisher or a subscription.
func (ch *channel) open(first uint16, sink messaging.Sink) (err error) {
	if ch.Channel, err = ch.conn.OpenChannel(first+uint16(ch.id), sink); err == nil {
		ch.unwatch = ch.conn.AfterDeletion(ch.stream, ch.lost)
	}
	return err
}

// finish takes the result of a request's method, waits for the request, and returns its error.
func (ch *channel) finish(err error) error { return ch.Finish(ch.Channel, err) }

// beginClose ends the channel's output. It doesn't wait for the leader.
func (ch *channel) beginClose() {
	ch.closed = true
	ch.unwatch()
	if ch.IsOpen() {
		ch.Close(func(dst []byte) []byte { return dst })
	}
}

// close waits for the leader only if there is one, so that the connection's other streams go on.
func (ch *channel) close() {
	ch.beginClose()
	if g := ch.stream.Group; !ch.conn.LacksMajority(g) && !ch.conn.AwaitsLeader(g) {
		ch.Await()
	}
	ch.Forget()
}

// lost says that the channel can't use its stream any more. Safe from any goroutine.
func (ch *channel) lost() {
	ch.conn.later(func() {
		if !ch.closed {
			ch.conn.dropStream(ch.stream.Name)
		}
	})
}

func (ch *channel) endIfRefused(action users.Action) {
	if codeOf(ch.conn.Access().May(ch.stream.Name, action)) == proto.AccessRefused {
		ch.lost()
	}
}

// dropStream tells the client that a stream is unavailable. The client then forgets all its publishers and
// subscriptions for that name, so the broker does too. It tells the client before it waits for the leader,
// which may be out of reach.
func (c *connection) dropStream(name string) {
	var closers []func()
	for _, p := range c.publishers {
		if p.stream.Name == name {
			p.beginClose()
			closers = append(closers, p.close)
		}
	}
	for _, s := range c.subscriptions {
		if s.stream.Name == name {
			s.beginClose()
			c.dropped[s.id] = true
			closers = append(closers, s.close)
		}
	}
	c.send(proto.MetadataUpdate, c.server.Counts.sent(proto.StreamUnavailable), name)
	for _, finish := range closers {
		finish()
	}
}

func (ch *channel) AppendCancelled(dst []byte, _ string) []byte {
	ch.lost()
	return dst
}

// AppendClose ends a subscription whose right is revoked.
func (ch *channel) AppendClose(dst []byte, _ *amqp.Error) []byte { return ch.AppendCancelled(dst, "") }

func (*channel) AppendAck(dst []byte, _ uint64, _ bool) []byte          { return dst }
func (*channel) AppendNack(dst []byte, _ uint64) []byte                 { return dst }
func (*channel) AppendDelivery(dst []byte, _ messaging.Delivery) []byte { return dst }

func (*channel) AppendPiece(dst, rest []byte, limit int) ([]byte, int) {
	n := min(len(rest), limit)
	return append(dst, rest[:n]...), n
}
