// Package inprocess lets a part of the broker act as a client of package messaging, by plain calls that block.
//
// Run connects for a user of the HTTP API, whose requests so get the same permissions, limits and error texts as
// those of any other client. Open, in own.go, connects for the broker's own work, such as publishing a will.
package inprocess

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math"
	"net"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// ErrNotConfirmed is returned when a publish gets a nack. RabbitMQ's API calls that a bad request too.
var ErrNotConfirmed = amqp.PreconditionFailed("the message is not confirmed: a queue is full, or has had no leader in time; other queues may have the message").
	OfKind(apitypes.KindNotConfirmed)

// QuorumError wraps the error of a publish whose ack quorum lacks brokers.
type QuorumError struct {
	Shortage string // names those brokers
	Err      error
}

func (e *QuorumError) Error() string { return e.Err.Error() + "; " + e.Shortage }
func (e *QuorumError) Unwrap() error { return e.Err }

// Login says who the client is. The caller has already authenticated the user.
type Login struct {
	User, Vhost string
	Identity    *login.Identity // see messaging.Client
	Address     net.Addr
	Log         *slog.Logger
	// MaxProperties limits a message's encoded properties, in bytes, so that consumers can receive them.
	MaxProperties int
}

// Client is a connection with one channel, for one goroutine. Its methods return an *amqp.Error if the
// broker refuses a request, and wrap apitypes.ErrInvalid if AMQP could not express the request. After
// an *amqp.Error, all further requests fail.
type Client struct {
	conn     *messaging.Connection
	channel  *messaging.Channel
	requests context.Context // its cause says why no more requests are possible
	gone     func() error    // the Err of the caller's context, which ends the requests only a moment later
	unwatch  func() bool     // stops watching the caller's context
	out      *output
	// maxProperties bounds the properties in Publish: see Login.
	maxProperties int
}

// Run connects, calls the callback, and disconnects. It returns when the client's settlements are
// applied, or soon after ctx has ended.
func Run(ctx context.Context, service *messaging.Service, as Login, do func(*Client) error) error {
	// Tools take any other protocol for the client of a plugin: for example, the report before a migration says
	// that such clients are left out.
	out := &output{remote: as.Address, protocol: "AMQP 0-9-1", mechanism: "PLAIN"}
	name := messaging.ConnectionName(out.Addresses())
	log := as.Log.With("connection", name)
	service.CountOpened()
	c, err := connect(ctx, service, out, messaging.Client{
		Name: name, Log: log, User: as.User, Identity: as.Identity, Vhost: as.Vhost, InProcess: true,
		Properties: amqp.Table{"connection_name": "HTTP API", "product": "MirrorMQ"},
	})
	if err != nil {
		log.Info("connection refused", "err", err)
		service.CountClosed()
		return err
	}
	c.maxProperties = as.MaxProperties
	defer c.unwatch()
	defer c.end(ctx, service) // The HTTP server survives a panic, so the messages must be requeued even then.
	if err := c.openChannel(); err != nil {
		return err
	}
	return do(c)
}

// connect starts a connection, which gives up when ctx ends. The caller must end it, and then call unwatch.
func connect(ctx context.Context, service *messaging.Service, out *output, who messaging.Client) (*Client, error) {
	open, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	out.stop = stop
	out.answers = make(chan byte, 1)
	out.interrupts = make(chan struct{}, 1)
	conn, refusal := service.Connect(who, out)
	if refusal != nil {
		return nil, refusal
	}
	c := &Client{conn: conn, gone: ctx.Err, out: out}
	c.requests = conn.Start(open)
	c.unwatch = context.AfterFunc(ctx, func() { conn.GiveUp(ctx.Err()) })
	return c, nil
}

func (c *Client) openChannel() (err error) {
	c.channel, err = c.conn.OpenChannel(1, sink{c.out, c})
	if err == nil {
		c.channel.Publisher.ReportDuplicates(c.out.appendDuplicate)
	}
	return err
}

// end ends the connection. A group without a leader delays that, so end waits only until ctx ends.
func (c *Client) end(ctx context.Context, service *messaging.Service) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		c.conn.End(ctx.Err(), func() {})
		service.CountClosed()
	}()
	select {
	case <-ended:
	case <-ctx.Done():
	}
}

// check returns an error unless AMQP can encode the table, and the names as short strings.
func check(table amqp.Table, names ...string) error {
	for _, name := range slices.AppendSeq(names, maps.Keys(table)) {
		if len(name) > math.MaxUint8 {
			return apitypes.Invalid("amqp: shortstr %q exceeds 255 bytes", name)
		}
	}
	if _, err := amqp.AppendTable(nil, table); err != nil {
		return apitypes.Invalid("%w", err)
	}
	return nil
}

// do makes a request and waits until it is done, unless the first argument is an error.
func (c *Client) do(invalid error, request func() error) error {
	if err := cmp.Or(invalid, c.gone(), context.Cause(c.requests)); err != nil {
		return err
	}
	c.conn.CPUSlot().Begin()
	defer c.conn.CPUSlot().End()
	err := request()
	c.conn.Flush()
	if err != nil {
		c.fail(err)
	}
	c.channel.Await()
	return context.Cause(c.requests)
}

// fail closes the channel or the connection, which ends c.requests.
func (c *Client) fail(err error) {
	switch e := c.conn.Explain("http request", err); {
	case e == nil:
	case e.Connection:
		c.conn.Fail(e)
	default:
		c.channel.Fail(e)
	}
}

// ask is like do, and also waits for the answer in the output.
func (c *Client) ask(invalid error, request func() error) (answer byte, err error) {
	if err := c.do(invalid, request); err != nil {
		return 0, err
	}
	select {
	case answer = <-c.out.answers:
		return answer, nil
	case <-c.requests.Done():
		return 0, context.Cause(c.requests)
	}
}

// DeclareQueue is the blocking form of the method of declare.Declarer, as are the next methods.
func (c *Client) DeclareQueue(q declare.QueueSpec) error {
	return c.do(check(q.Arguments, q.Name), func() error { return c.channel.Declarer.DeclareQueue(c.requests, q, func(declare.QueueInfo) {}) })
}

func (c *Client) DeleteQueue(name string, ifUnused, ifEmpty bool) error {
	return c.do(check(nil, name), func() error {
		return c.channel.Declarer.DeleteQueue(c.requests, name, ifUnused, ifEmpty, func(uint32) {})
	})
}

func (c *Client) PurgeQueue(name string) error {
	return c.do(check(nil, name), func() error { return c.channel.Declarer.PurgeQueue(c.requests, name, func(uint32) {}) })
}

func (c *Client) DeclareExchange(x declare.ExchangeSpec) error {
	return c.do(check(x.Arguments, x.Name, x.Type), func() error { return c.channel.Declarer.DeclareExchange(c.requests, x, func() {}) })
}

func (c *Client) DeleteExchange(name string, ifUnused bool) error {
	return c.do(check(nil, name), func() error { return c.channel.Declarer.DeleteExchange(c.requests, name, ifUnused, func() {}) })
}

func (c *Client) Bind(b topology.Binding) error {
	invalid := check(b.Arguments, b.Destination, b.Source, b.RoutingKey)
	return c.do(invalid, func() error { return c.channel.Declarer.Bind(c.requests, b, func() {}) })
}

func (c *Client) Unbind(b topology.Binding) error {
	invalid := check(b.Arguments, b.Destination, b.Source, b.RoutingKey)
	return c.do(invalid, func() error { return c.channel.Declarer.Unbind(c.requests, b, func() {}) })
}

// CheckQueue returns the error of a request that needs a permission for a queue, and changes nothing. The next two methods
// do the same for their requests.
func (c *Client) CheckQueue(name string, needs users.Action) error {
	return c.do(check(nil, name), func() error {
		_, err := c.channel.Declarer.QueueFor(name, needs)
		return err
	})
}

func (c *Client) CheckExchangeDeletion(name string, ifUnused bool) error {
	return c.do(check(nil, name), func() error { return c.channel.Declarer.CheckExchangeDeletion(c.requests, name, ifUnused) })
}

func (c *Client) CheckUnbind(b topology.Binding) error {
	invalid := check(b.Arguments, b.Destination, b.Source, b.RoutingKey)
	return c.do(invalid, func() error { return c.channel.Declarer.CheckUnbind(b) })
}

// Publish publishes a mandatory message, and reports whether a queue has stored it. It waits during an alarm.
// After a nack it returns ErrNotConfirmed.
func (c *Client) Publish(exchange, key string, p amqp.Properties, body []byte) (stored bool, err error) {
	err = check(p.Headers, exchange, key, p.ContentType, p.ContentEncoding, p.CorrelationID, p.ReplyTo, p.Expiration,
		p.MessageID, p.Type, p.UserID, p.AppID, p.ClusterID)
	if err != nil {
		return false, err
	}
	properties := p.Append(nil)
	if n, most := len(properties), c.maxProperties; n > most {
		return false, apitypes.Invalid("the properties take %d bytes, but a frame holds only %d", n, most)
	}
	c.out.returned, c.out.duplicate = false, false
	answer, err := c.ask(nil, func() error {
		if err := cmp.Or(c.channel.EnableConfirms(), c.channel.Publisher.BeginPublish([]byte(exchange), []byte(key), true)); err != nil {
			return err
		}
		if c.conn.MustPause() {
			c.conn.Pause(func() bool { return false }, c.conn.Release)
		}
		if c.conn.State() != messaging.Running {
			return nil // The connection's end cancels c.requests.
		}
		return c.addContent(properties, body)
	})
	if err == nil && answer != yes {
		err = ErrNotConfirmed
		c.fail(err)
	}
	if shortage := c.conn.QuorumShortage(); err != nil && shortage != "" {
		err = &QuorumError{Shortage: shortage, Err: err}
	}
	return answer == yes && !c.out.returned, err
}

// WasDuplicate reports whether all queues have dropped the last confirmed message because of its deduplication key.
// It has the limits of messaging.Publisher.ReportDuplicates.
func (c *Client) WasDuplicate() bool { return c.out.duplicate }

// addContent completes the publish that has begun.
func (c *Client) addContent(properties amqp.RawProperties, body []byte) error {
	if err := c.channel.Publisher.SetProperties(properties, uint64(len(body))); err != nil || len(body) == 0 {
		return err
	}
	return c.channel.Publisher.AddBody(body)
}

// Get takes a message from a queue. It returns nil if the queue is empty.
func (c *Client) Get(queue string, noAck bool) (*messaging.Delivery, error) {
	answer, err := c.ask(check(nil, queue), func() error { return c.channel.Get(c.requests, queue, noAck) })
	if answer != yes {
		return nil, err
	}
	return c.out.got, nil
}

// SettleAll settles all messages that Get has returned. If it returns an error, they are requeued instead.
func (c *Client) SettleAll(how messaging.Outcome) error {
	if err := cmp.Or(c.gone(), context.Cause(c.requests)); err != nil {
		return err
	}
	return c.channel.Settle(0, true, how) // The end of the connection submits the settlements.
}
