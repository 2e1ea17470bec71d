package streamserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// maxName bounds what a client names: streams, keys, producers and consumers.
const maxName = 255

// connection is a client's connection. The goroutine that runs connection.serve is called the reader. It
// owns all fields that change after the handshake, except for news.
type connection struct {
	transport.Conn

	server          *Server
	mechanism, user string
	hasToken        bool
	isJavaScript    bool // see javaScriptPause

	request        proto.Request      // the frame that the reader handles
	entries        []chunks.Published // empty; publish reuses it
	postponed      postponed
	deliverVersion uint16
	control        *channel // for the requests that concern no publisher or subscription
	publishers     map[uint8]*publisher
	subscriptions  map[uint8]*subscription
	dropped        map[uint8]bool // the ids of the subscriptions that the broker has ended
	updates        uint32         // the number of ConsumerUpdates so far
	told           toldSequence   // the latest answer that has preceded its DeclarePublisher
	// The connection's single active consumers have or had ownTurns. It has learned seenTurns from the leader.
	ownTurns, seenTurns turnEpochs
	warnings            map[string]bool // see warnOnce

	news struct {
		sync.Mutex
		calls []func()
		any   atomic.Bool
	}
}

// serve runs a connection until its socket closes.
func (c *connection) serve(ctx context.Context, socket net.Conn) {
	err := c.handshake(ctx, socket)
	if err != nil {
		c.Refuse(err)
		return
	}
	ctx = c.Begin(ctx)
	c.deliverVersion, c.control = 1, &channel{conn: c}
	c.publishers, c.subscriptions = map[uint8]*publisher{}, map[uint8]*subscription{}
	c.dropped = map[uint8]bool{}
	c.ownTurns, c.seenTurns, c.warnings = turnEpochs{}, turnEpochs{}, map[string]bool{}
	if c.Plain, err = c.OpenChannel(1, c.control); err == nil {
		c.control.Channel = c.Plain
		err = c.read(ctx)
	} else {
		c.Fail(amqp.NotAllowed("%v", err))
	}
	for _, p := range c.publishers {
		p.unwatch()
	}
	for _, s := range c.subscriptions {
		s.unwatch()
		s.stopWaiting()
	}
	c.postponed.stop()
	c.Finish(err)
	c.Leave()
}

// cut moves the next frame from the input into c.request, and returns its length: 0 if it is incomplete.
func (c *connection) cut(limit int) (used int, err error) {
	f, used, err := proto.Cut(c.Unread(), limit)
	c.Take(used)
	if used > 0 {
		err = c.request.Parse(f)
	}
	return used, err
}

// read handles frames. It returns nil if the connection ends in order.
func (c *connection) read(ctx context.Context) error {
	for {
		used, err := c.cut(c.server.limitFor(c.Unread()))
		if errors.Is(err, proto.ErrTooLarge) {
			c.Fail(&amqp.Error{Code: amqp.CodeFrameError, Text: err.Error()})
		} else if err != nil {
			c.Fail(&amqp.Error{Code: amqp.CodeSyntaxError, Text: err.Error()})
		}
		if used == 0 && c.isWithinPublish() {
			c.ExpectPublish()
		}
		if !c.Admit(c.next(used), used) || c.State() != messaging.Running {
			return nil
		}
		c.takeNews()
		switch {
		case used == 0:
			if err := c.AwaitFrame(proto.AnnouncedSize); err != nil {
				return err
			}
		case c.request.Key == proto.Close: // Answer last: the client may reconnect at once, and must not hit a limit then.
			c.Farewell = c.appendAnswer(nil, proto.OK)
			return nil
		default:
			c.dispatch(ctx, used)
		}
		c.request = proto.Request{} // An idle connection must not keep that frame's buffer alive.
	}
}

// isWithinPublish reports whether an incomplete frame is a publish. An alarm must stop it before it takes memory.
func (c *connection) isWithinPublish() bool {
	key, known := proto.AnnouncedKey(c.Unread())
	return known && key == proto.Publish
}

func (c *connection) next(used int) transport.Next {
	switch {
	case used == 0 || c.request.Key == proto.StoreOffset:
		return transport.Settlement
	case c.request.Key == proto.Publish:
		return transport.Message
	}
	return transport.Request
}

// later makes the reader call f between two frames. Safe from any goroutine and under any lock.
func (c *connection) later(f func()) {
	c.news.Lock()
	defer c.news.Unlock()
	c.news.calls = append(c.news.calls, f)
	c.news.any.Store(true)
	c.Socket.Interrupt()
}

func (c *connection) takeNews() {
	if !c.news.any.Load() {
		return
	}
	c.news.Lock()
	calls := c.news.calls
	c.news.calls = nil
	c.news.any.Store(false)
	c.news.Unlock()
	for _, f := range calls {
		f()
	}
}

// handle handles c.request. A handler that returns no error has sent its answer, if the command has one.
func (c *connection) handle(ctx context.Context) {
	var err error
	switch r := &c.request; r.Key {
	case proto.Publish:
		c.publish(r)
	case proto.Credit:
		c.credit(r)
	case proto.StoreOffset:
		c.storeOffset(ctx, r)
	case proto.ConsumerUpdate | proto.Response:
		c.updated(r)
	case proto.SASLHandshake:
		c.answer(proto.OK, c.sasl().Offered())
	case proto.SASLAuthenticate:
		c.renew(ctx)
	case proto.CommandVersions:
		c.exchangeVersions(r)
	case proto.Metadata:
		c.metadata(ctx, r)
	case proto.DeclarePublisher:
		err = c.declarePublisher(ctx, r)
	case proto.DeletePublisher:
		err = c.deletePublisher(r)
	case proto.Subscribe:
		err = c.onCurrentStream(ctx, r, c.subscribe)
	case proto.Unsubscribe:
		err = c.unsubscribe(r)
	case proto.QuerySequence:
		err = c.onCurrentStream(ctx, r, c.querySequence)
	case proto.QueryOffset:
		err = c.onCurrentStream(ctx, r, c.queryOffset)
	case proto.Stats:
		err = c.onCurrentStream(ctx, r, c.stats)
	case proto.Route, proto.Partitions:
		err = c.partitions(ctx, r)
	case proto.Create:
		err = c.done(c.create(ctx, r.Stream, r.Properties))
	case proto.Delete:
		err = c.done(c.delete(ctx, r.Stream))
	case proto.CreateSuperStream:
		err = c.done(c.createSuperStream(ctx, r))
	case proto.DeleteSuperStream:
		err = c.done(c.deleteSuperStream(ctx, r.Stream))
	case proto.PeerProperties, proto.Open:
		err = proto.PreconditionFailed
	}
	if err != nil {
		c.answer(c.explain(err))
	}
}

func (c *connection) exchangeVersions(r *proto.Request) {
	for _, v := range r.Versions {
		if v.Key == proto.Deliver {
			c.deliverVersion = min(max(v.Max, 1), v.Key.MaxVersion())
		}
	}
	var ours []proto.Versions
	for key := proto.DeclarePublisher; key <= proto.DeleteSuperStream; key++ {
		ours = append(ours, proto.Versions{Key: key, Min: 1, Max: key.MaxVersion()})
	}
	c.answer(proto.OK, ours)
}

// appendAnswer appends the answer to c.request. Clients expect all fields of an answer even after a
// refusal, so it adds empty ones.
func (c *connection) appendAnswer(dst []byte, code proto.Code, fields ...any) []byte {
	r := &c.request
	switch {
	case code == proto.OK:
	case r.Key == proto.QuerySequence, r.Key == proto.QueryOffset:
		fields = []any{uint64(0)}
	case r.Key == proto.Stats, r.Key == proto.Route, r.Key == proto.Partitions, r.Key == proto.Open, r.Key == proto.PeerProperties:
		fields = []any{0}
	}
	return proto.AppendFrame(dst, r.Key|proto.Response, append([]any{r.Correlation, c.server.Counts.sent(code)}, fields...)...)
}

func (c *connection) answer(code proto.Code, fields ...any) {
	c.Send(func(dst []byte) []byte { return c.appendAnswer(dst, code, fields...) })
}

// done answers a request that has succeeded, and otherwise returns its error.
func (c *connection) done(err error) error {
	if err == nil {
		c.answer(proto.OK)
	}
	return err
}

func (c *connection) send(key proto.Key, fields ...any) {
	c.Send(func(dst []byte) []byte { return proto.AppendFrame(dst, key, fields...) })
}

// explain returns the code for a request's error. The protocol has no place for a text, so the log gets it.
func (c *connection) explain(err error) proto.Code {
	if code, is := err.(proto.Code); is {
		return code
	}
	e := c.Explain("stream", err)
	if e != nil && e.Code != amqp.CodeNotFound {
		c.Log.Info("request refused", "command", uint16(c.request.Key), "text", e.Text)
	}
	if isTemporary(err) {
		return proto.StreamUnavailable // Clients retry only after this code.
	}
	return codeOf(err)
}

// isTemporary reports whether a request has failed without a decision, usually for lack of a leader.
func isTemporary(err error) bool { return codeOf(err) == proto.InternalError }

// maxWarnings bounds the warnings about one connection.
const maxWarnings = 16

// warnOnce logs a request that has no effect, unless the connection has logged the same line before.
func (c *connection) warnOnce(text string, details ...any) {
	line := fmt.Sprintf("%s %.300q", text, details)
	if !c.warnings[line] && len(c.warnings) < maxWarnings {
		c.warnings[line] = true
		c.Log.Warn(text, details...)
	}
}

func codeOf(err error) proto.Code {
	if err == nil {
		return proto.OK
	}
	if code, is := errors.AsType[proto.Code](err); is {
		return code
	}
	if e, is := errors.AsType[*amqp.Error](err); is {
		switch e.Code {
		case amqp.CodeNotFound:
			return proto.NoStream
		case amqp.CodeAccessRefused:
			return proto.AccessRefused
		case amqp.CodePreconditionFailed, amqp.CodeNotAllowed, amqp.CodeResourceLocked:
			return proto.PreconditionFailed
		case amqp.CodeFrameError:
			return proto.FrameTooLarge
		case amqp.CodeSyntaxError:
			return proto.UnknownFrame
		}
	}
	return proto.InternalError
}

// peer implements messaging.Peer. Its methods must not use connection.Connection, which may not be set yet.
type peer struct {
	*transport.Socket
	c *connection
}

func (p peer) Describe(d *apitypes.Connection) {
	d.Protocol, d.AuthMechanism = apitypes.StreamProtocol, p.c.mechanism
	p.DescribeTLS(d)
}

func (peer) AppendHeartbeat(dst []byte) []byte { return proto.AppendFrame(dst, proto.Heartbeat) }

// AppendBlocked appends nothing, because the protocol has no such frame.
func (peer) AppendBlocked(dst []byte, _ string) []byte { return dst }

// AppendClose appends nothing if the client is not at fault: some clients reconnect only after a socket
// has closed without a word.
func (p peer) AppendClose(dst []byte, e *amqp.Error) []byte {
	if e.Code == amqp.CodeConnectionForced {
		return dst
	}
	return proto.AppendFrame(dst, proto.Close, uint32(1), p.c.server.Counts.sent(codeOf(e)), e.Text)
}
