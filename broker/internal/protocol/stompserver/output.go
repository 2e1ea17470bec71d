package stompserver

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/stomp"
	"github.com/mirrormq/mirrormq/internal/wire/websocket"
)

// wrap makes the frame at dst[from:] one message of WebSocket, because many clients expect no other split.
// A large body, with the frame's end, follows later. A browser refuses a text that is not UTF-8.
func (c *connection) wrap(dst []byte, from int, largeBody []byte) []byte {
	if !c.IsWeb() {
		return dst
	}
	more := 0
	if largeBody != nil {
		more = len(largeBody) + len(stomp.End)
	}
	return websocket.Wrap(dst, from, more, !c.server.Web.Binary && utf8.Valid(dst[from:]) && utf8.Valid(largeBody))
}

// appendFrame appends a frame. The headers are pairs of a name and a value.
func (c *connection) appendFrame(dst []byte, command, body string, headers ...string) []byte {
	from := len(dst)
	dst = append(append(dst, command...), '\n')
	for ; len(headers) > 0; headers = headers[2:] {
		dst = stomp.AppendHeader(dst, c.parser.Version, headers[0], headers[1])
	}
	if body == "" {
		dst = append(dst, '\n')
	} else {
		dst = append(stomp.AppendLength(dst, len(body)), body...)
	}
	return c.wrap(append(dst, stomp.End...), from, nil)
}

func (c *connection) appendConnected(dst []byte) []byte {
	beats := fmt.Sprintf("%d,%d", c.wantsBeats.Milliseconds(), c.Heartbeat.In.Milliseconds())
	headers := []string{"server", c.server.Product, "session", c.session, "heart-beat", beats, "version", c.parser.Version.String()}
	if c.server.HideServer {
		headers = headers[2:]
	}
	return c.appendFrame(dst, "CONNECTED", "", headers...)
}

func (c *connection) appendReceipt(dst []byte, r receipt) []byte {
	if !r.wanted {
		return dst
	}
	return c.appendFrame(dst, "RECEIPT", "", "receipt-id", r.id)
}

func (c *connection) appendError(dst []byte, r *refusal, more ...string) []byte {
	headers := append([]string{"message", r.message, "content-type", "text/plain", "version", "1.0,1.1,1.2"}, more...)
	if r.receipt.wanted {
		headers = append(headers, "receipt-id", r.receipt.id)
	}
	return c.appendFrame(dst, "ERROR", r.detail, headers...)
}

// refusalOf returns the ERROR for an error of package messaging.
func refusalOf(e *amqp.Error) *refusal {
	return &refusal{message: strings.ToLower(amqp.ReplyName(e.Code)), detail: e.Text, fatal: true}
}

// peer implements messaging.Peer. Its methods must not use connection.Connection, which may not be set yet.
type peer struct {
	*transport.Socket
	c *connection
}

func (p peer) Describe(d *apitypes.Connection) {
	d.Protocol, d.AuthMechanism = "STOMP "+p.c.parser.Version.String(), p.c.mechanism
	if p.c.IsWeb() {
		d.Protocol = "Web " + d.Protocol
	}
	p.DescribeTLS(d)
}

func (p peer) AppendHeartbeat(dst []byte) []byte { return p.c.wrap(append(dst, '\n'), len(dst), nil) }

// AppendBlocked appends nothing, because STOMP has no such frame.
func (peer) AppendBlocked(dst []byte, _ string) []byte { return dst }

func (p peer) AppendClose(dst []byte, e *amqp.Error) []byte {
	if r := p.c.fatal.Load(); r != nil {
		return p.c.appendError(dst, r)
	}
	return p.c.appendError(dst, refusalOf(e))
}

// sink implements messaging.Sink.
type sink struct {
	transport.Unused
	ch *channel
}

func (s sink) AppendAck(dst []byte, tag uint64, multiple bool) []byte {
	c := s.ch.conn
	c.receipts.Take(tag, multiple, func(r receipt) { dst = c.appendReceipt(dst, r) })
	return dst
}

// AppendNack leaves the connection open, because a relay may share it among all its users.
func (s sink) AppendNack(dst []byte, tag uint64) []byte {
	c := s.ch.conn
	c.receipts.Take(tag, false, func(r receipt) {
		detail := "A queue is full, or has had no leader in time, or the route has changed. The message may be lost: send it again"
		if shortage := c.QuorumShortage(); shortage != "" {
			detail = "The message may be lost, because " + shortage + ": send it again"
		}
		dst = c.appendError(dst, &refusal{message: "Not stored", detail: detail, receipt: r})
	})
	return dst
}

func (s sink) AppendDelivery(dst []byte, d messaging.Delivery) []byte {
	ch, c, from := s.ch, s.ch.conn, len(dst)
	v := c.parser.Version
	var room [128]byte
	dst = append(dst, "MESSAGE\n"...)
	if ch.id != "" {
		dst = stomp.AppendHeader(dst, v, "subscription", ch.id)
	}
	dst = stomp.AppendHeader(dst, v, "destination", c.server.appendDestination(room[:0], d.Exchange, d.RoutingKey))
	id := strconv.AppendUint(append(room[:0], ch.prefix...), d.Tag, 10)
	dst = stomp.AppendHeader(dst, v, "message-id", id)
	dst = stomp.AppendHeader(dst, v, "redelivered", strconv.FormatBool(d.Redelivered))
	if v == stomp.V12 && ch.mode != ackAuto {
		dst = stomp.AppendHeader(dst, v, "ack", id)
	}
	dst = stomp.AppendLength(appendProperties(dst, v, d.Properties), d.Size)
	if d.LargeBody == nil {
		dst = append(append(dst, d.Body...), stomp.End...)
	}
	return c.wrap(dst, from, d.LargeBody)
}

func (sink) AppendPiece(dst, rest []byte, limit int) ([]byte, int) {
	if len(rest) > limit {
		return append(dst, rest[:limit]...), limit
	}
	return append(append(dst, rest...), stomp.End...), len(rest)
}

func (s sink) AppendCancelled(dst []byte, _ string) []byte {
	s.ch.cancelled.Store(true)
	if s.ch.conn.State() != messaging.Running { // The client has got its last ERROR.
		return dst
	}
	r := refuse("Server cancelled subscription", "The server has canceled a subscription.\nNo more messages will be delivered from the queue %q.\n", s.ch.queue)
	return s.ch.conn.appendError(dst, r, "subscription", s.ch.id)
}

// WatchCancel implements messaging.CancelWatcher. Most libraries only pass an ERROR on, and subscribe again after
// the connection's end. A client that goes on sending keeps its connection, because a relay may share it.
func (s sink) WatchCancel(why *amqp.Error, _ bool) {
	c := s.ch.conn
	c.afterCancel.Expect(c.Connection, why, func() { c.Fail(why) })
}

// AppendClose ends a subscription whose right is revoked, or whose client does not read.
func (s sink) AppendClose(dst []byte, e *amqp.Error) []byte {
	s.ch.cancelled.Store(true)
	return s.ch.conn.appendError(dst, refusalOf(e), "subscription", s.ch.id)
}

func (s sink) Failed(err error) { s.ch.Failed(err) }
