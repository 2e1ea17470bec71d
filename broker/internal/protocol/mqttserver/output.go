package mqttserver

import (
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
	"github.com/mirrormq/mirrormq/internal/wire/websocket"
)

// Package messaging writes a connection's output, and calls two adapters to encode it as MQTT: peer for the events
// of the connection, and sink for the events of one channel.

// wrap makes the packets at dst[from:] a message of WebSocket, if the client speaks that.
func (c *connection) wrap(dst []byte, from int) []byte {
	if !c.IsWeb() || len(dst) == from {
		return dst
	}
	return websocket.Wrap(dst, from, 0, false)
}

// send queues packets. None may follow the broker's DISCONNECT. Safe from any goroutine.
func (c *connection) send(encode messaging.Encode) {
	c.Send(func(dst []byte) []byte {
		if c.State() != messaging.Running {
			return dst
		}
		return c.wrap(encode(dst), len(dst))
	})
}

func (c *connection) sendAck(k mqtt.Kind, id uint16, r mqtt.Reason) {
	c.send(func(dst []byte) []byte { return mqtt.AppendAck(dst, c.version, k, id, r) })
}

// fail ends the connection. Safe from any goroutine that holds no lock of package messaging.
func (c *connection) fail(e *mqtt.Error) {
	// Package messaging takes only errors of AMQP. So keep the first error of MQTT for peer.AppendClose.
	c.fatal.CompareAndSwap(nil, e)
	c.Fail(amqp.NotAllowed("MQTT client %q: %s", c.client, e.Text))
}

// reasonOf converts any error to an error with a reason code of MQTT.
func reasonOf(err error) *mqtt.Error {
	if e, is := errors.AsType[*mqtt.Error](err); is {
		return e
	}
	e, is := errors.AsType[*amqp.Error](err)
	reason := mqtt.BrokerError
	switch {
	case !is:
		return mqtt.Errorf(reason, "%v", err)
	case e.Kind == amqp.KindShutdown:
		reason = mqtt.ShuttingDown
	case e.Code == amqp.CodeConnectionForced && e.Kind != amqp.KindLagging:
		reason = mqtt.AdministrativeClose
	case e.Code == amqp.CodeResourceError || e.Kind == amqp.KindLimitReached:
		reason = mqtt.QuotaExceeded
	case e.Code == amqp.CodeAccessRefused || e.Code == amqp.CodeNotAllowed:
		reason = mqtt.NotAuthorized
	}
	return &mqtt.Error{Reason: reason, Text: e.Text}
}

// appendClose appends a DISCONNECT, or a CONNACK if the client still waits for one.
func (c *connection) appendClose(dst []byte, e *mqtt.Error) []byte {
	reason, why := e.Reason, e.Explanation(int(c.maxSize))
	if c.accepted.Load() {
		if reason == mqtt.Unavailable { // Only CONNACK has that code.
			reason = mqtt.BrokerError
		}
		return c.wrap(mqtt.AppendDisconnect(dst, c.version, reason, why), len(dst))
	}
	if isOutage(e) {
		return dst
	}
	return c.wrap(mqtt.AppendConnAck(dst, c.version, false, reason, why), len(dst))
}

// isOutage reports whether a CONNECT has failed because the broker or its cluster can't serve just now. The socket
// then closes without CONNACK, as if the broker were down. A CONNACK would do harm, because the library mqtt.js
// never reconnects after a refusal, whatever its code.
func isOutage(e *mqtt.Error) bool {
	switch e.Reason {
	case mqtt.Unavailable:
		return e != errTooManyWills // That error is no outage: the broker still serves clients without a will.
	case mqtt.BrokerError, mqtt.ShuttingDown, mqtt.AdministrativeClose, mqtt.TakenOver:
		return true
	}
	return false
}

// peer implements messaging.Peer.
type peer struct {
	*transport.Socket
	c *connection
}

func (p peer) Write(b []byte, slot *slots.Slot) error {
	err := p.Socket.Write(b, slot)
	p.c.sender.written(len(b))
	return err
}

func (p peer) Describe(d *apitypes.Connection) {
	d.Protocol, d.AuthMechanism = "MQTT "+p.c.version.String(), p.c.mechanism
	if p.c.IsWeb() {
		d.Protocol = "Web " + d.Protocol
	}
	d.Timeout = p.c.keepAlive()
	p.DescribeTLS(d)
}

// keepAlive returns the client's keep-alive in seconds. Heartbeat.In holds keepAliveShare for each of those seconds.
func (c *connection) keepAlive() int64 { return int64(c.Heartbeat.In / keepAliveShare) }

// AppendHeartbeat is called while the broker does not read from the client. A PINGREQ may be waiting unread, so
// AppendHeartbeat sends PINGRESP unasked, at most twice in each keep-alive.
func (p peer) AppendHeartbeat(dst []byte) []byte {
	now, keepAlive := time.Now().Unix(), p.c.keepAlive()
	if !p.c.accepted.Load() || p.c.State() != messaging.Running || keepAlive == 0 {
		return dst
	}
	sincePing := now - p.c.pinged.Load()
	if 2*sincePing < keepAlive {
		return dst
	}
	p.c.pinged.Store(now)
	return p.c.wrap(mqtt.AppendPingResp(dst), len(dst))
}

// AppendBlocked appends nothing, because MQTT can't tell a client that an alarm blocks it.
func (peer) AppendBlocked(dst []byte, _ string) []byte { return dst }

func (p peer) AppendClose(dst []byte, e *amqp.Error) []byte {
	if ours := p.c.fatal.Load(); ours != nil {
		return p.c.appendClose(dst, ours)
	}
	return p.c.appendClose(dst, reasonOf(e))
}

// sink implements messaging.Sink.
type sink struct {
	transport.Unused
	ch *channel
}

func (s sink) AppendAck(dst []byte, tag uint64, multiple bool) []byte {
	return s.ch.appendAnswers(dst, tag, multiple, true)
}

func (s sink) AppendNack(dst []byte, tag uint64) []byte {
	return s.ch.appendAnswers(dst, tag, false, false)
}

// AppendDelivery appends nothing, and passes the delivery to the sender instead. The sender writes all messages, so
// that they keep their order and stay within the client's window.
func (s sink) AppendDelivery(dst []byte, d messaging.Delivery) []byte {
	s.ch.conn.sender.offerQueued(s.ch, &d)
	return dst
}

// AppendPiece is called with the unwritten part of a large body. It appends nothing, because the sender writes the
// payload itself. It still reports up to "limit" bytes as taken, so that the caller gets to the body's end.
func (sink) AppendPiece(dst, rest []byte, limit int) ([]byte, int) {
	return dst, min(len(rest), limit)
}

// AppendCancelled is called when the broker has cancelled the consumer of a queue. It ends the connection, because
// MQTT can't say that a subscription has ended. The consumer's tag is the name of its queue.
//
// This method and the next call fail in a new goroutine, because package messaging holds its lock on the output here,
// and fail needs that lock.
func (s sink) AppendCancelled(dst []byte, queue string) []byte {
	c := s.ch.conn
	go func() { c.fail(c.reasonOfCancel(queue)) }()
	return dst
}

func (s sink) AppendClose(dst []byte, e *amqp.Error) []byte {
	go s.ch.conn.fail(reasonOf(e))
	return dst
}

func (s sink) Failed(err error) { s.ch.Failed(err) }
