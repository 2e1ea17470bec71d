package pumps

import (
	"context"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
)

// AckMode says when a link acks a message at its source.
type AckMode uint8

// The ack modes.
const (
	// OnConfirm acks a message after the destination has confirmed it.
	OnConfirm AckMode = iota
	// OnPublish acks a message after it has been written to the destination's socket.
	OnPublish
	// NoAck works like OnPublish, so the link still acks. A consumer without acks would have no
	// prefetch limit, so the source would hand over its whole queue at once.
	NoAck
)

// AckModes maps the values of the key ack-mode.
var AckModes = map[string]AckMode{"on-confirm": OnConfirm, "on-publish": OnPublish, "no-ack": NoAck}

// MaxPrefetch is the largest prefetch count of AMQP 0-9-1.
const MaxPrefetch = 1<<16 - 1

// Pump consumes from a queue at one end, publishes at the other end, and acks. It keeps the order of
// the messages, and has up to Prefetch of them in flight. If the destination refuses a message, the
// pump waits and publishes the message again, or sets the message aside (aside.go). The pump of
// a shovel or a federation link also outlasts the loss of its destination (outage.go).
type Pump struct {
	// From and To must be separate connections, because a pump that holds many bytes stops reading
	// from the source's connection.
	From, To *End
	Queue    string
	// ConsumerTag defaults to the link's name.
	ConsumerTag       string
	ConsumerArguments amqp091.Table
	// Exclusive makes the source refuse other consumers while the pump consumes.
	Exclusive bool
	// Polls makes the pump use basic.get in place of a consumer, whose end would delete an auto-delete queue with its
	// messages. The three fields above then have no effect.
	Polls bool
	// Prefetch bounds the unacked messages; 0 means MaxPrefetch.
	Prefetch int
	AckMode  AckMode
	// TrustsUserID says that the destination is known to accept every user_id.
	TrustsUserID bool
	// Limit, if not 0, is the number of messages after which Run returns nil. The source delivers no more
	// than that number.
	Limit int
	// Until, if not nil, is a channel whose closing ends Run. The pump cancels its consumer and forwards
	// the messages that it has received. Then Run returns nil, and may be called again.
	Until <-chan struct{}
	// Rewrite, if not nil, may change a message before it is published. out starts as a copy of d, and
	// shares its headers, which may be nil. If Rewrite returns false, the message is acked and dropped.
	// Rewrite runs on a goroutine of the pump, one message at a time.
	Rewrite func(d *amqp091.Delivery, out *Outgoing) (pass bool)
	// Repeat, if not nil, may change a message that the pump publishes again. The destination has not
	// confirmed the earlier publish, but may have stored it.
	Repeat func(out *Outgoing)
	// Check, if not nil, is called before each batch of messages. Its error ends Run.
	Check func() error
	// Redeclare, if not nil, is called when the default exchange returns a message because its queue is
	// missing. If Redeclare returns nil, the pump publishes the message again. Otherwise the destination
	// has failed.
	Redeclare func() error

	// Acked counts the messages that the last Run has acked. Read it after Run has returned.
	Acked int

	// Redial, if not nil, connects to the destination again, ReconnectDelay after each failure. It
	// replaces To. Without it, the failure ends Run.
	Redial         func(context.Context) (Destination, error)
	ReconnectDelay time.Duration
	// Resume, if not nil, is called in place of the end that Until causes, if messages were set aside. So
	// those don't return to the source. It waits until the pump should consume again, and replaces Until.
	Resume func() error
	// OnConsume, if not nil, is called after each start of a consumer.
	OnConsume func()
	// Inexact says that the link loses or repeats messages before they reach the source queue.
	Inexact bool
	// Cautious makes the pump begin with a trial (trial.go). OneExchange says that all messages go to
	// the same exchange. proven is set once the destination has stored a message.
	Cautious, OneExchange, proven bool

	Mover mover
	// Cursor is nil unless a shovel's source may be a stream.
	Cursor *StreamCursor
}

// Outgoing is a message as the pump publishes it.
type Outgoing struct {
	Exchange, Key string
	// Mandatory makes the pump keep a message that no queue takes. A publish to the default exchange
	// always counts as mandatory.
	Mandatory bool
	amqp091.Publishing
}

// SetHeader sets a header, also in a message that has no headers yet.
func (o *Outgoing) SetHeader(name string, value any) {
	if o.Headers == nil {
		o.Headers = amqp091.Table{}
	}
	o.Headers[name] = value
}

// ToQueue addresses the message to one queue. It renames the header CC to x-original-cc, because the
// default exchange would also route to every queue that CC names. One of those may be the source.
func (o *Outgoing) ToQueue(name string) {
	o.Exchange, o.Key = "", name
	if keys, ok := o.Headers["CC"]; ok {
		delete(o.Headers, "CC")
		o.Headers["x-original-cc"] = keys
	}
}

func outgoingOf(d *amqp091.Delivery) Outgoing {
	return Outgoing{Exchange: d.Exchange, Key: d.RoutingKey, Publishing: amqp091.Publishing{
		Headers: d.Headers, ContentType: d.ContentType, ContentEncoding: d.ContentEncoding,
		DeliveryMode: d.DeliveryMode, Priority: d.Priority, CorrelationId: d.CorrelationId, ReplyTo: d.ReplyTo,
		Expiration: d.Expiration, MessageId: d.MessageId, Timestamp: d.Timestamp, Type: d.Type,
		UserId: d.UserId, AppId: d.AppId, Body: d.Body,
	}}
}

// Run forwards messages until ctx ends, the source or the destination fails, or Limit or Until stops
// the pump. It records in the Attempt that the link is running, and counts the messages there. Run
// returns nil only after the source has processed the last ack.
func (p *Pump) Run(ctx context.Context, a *link.Attempt) error {
	defer p.From.Socket.closeAfter(ctx)()
	defer p.To.Socket.closeAfter(ctx)()
	to, err := p.OpenDestination(a)
	if err != nil {
		return AtDestination(err)
	}
	defer to.close()
	from, err := p.OpenSource(a)
	if err != nil {
		return AtSource(err)
	}
	return p.Transfer(ctx, a, from, to)
}

func (p *Pump) prefetch() int {
	if p.Prefetch <= 0 {
		return MaxPrefetch
	}
	return min(p.Prefetch, MaxPrefetch)
}
