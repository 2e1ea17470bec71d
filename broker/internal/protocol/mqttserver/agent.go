package mqttserver

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// agent is a connection of the broker itself, with all rights and one channel. It implements messaging.Peer
// and messaging.Sink, and has no client. No alarm blocks it, because it only does what clients have left due.
type agent struct {
	transport.Unused
	transport.Requests
	conn    *messaging.Connection
	channel *messaging.Channel
	to      recipient // nil if the agent only publishes
	wake    chan struct{}
	stopped atomic.Bool
}

// recipient takes an agent's deliveries, on the agent's writer. Each batch of them ends with flush.
type recipient interface {
	pass(*messaging.Delivery)
	flush()
}

func (a *agent) init(to recipient) { a.to, a.wake = to, make(chan struct{}, 1) }

// open connects, and calls f as the connection's reader. The caller must call close, also after an error.
func (a *agent) open(s *Server, vhost, purpose string, f func(context.Context) error) (err error) {
	conn, refusal := s.Transport.Service.Connect(messaging.Client{
		Name: messaging.ConnectionName(&net.UnixAddr{Name: "pipe"}, &net.UnixAddr{Name: purpose + " " + rand.Text()[:8]}), Log: slog.New(slog.DiscardHandler),
		User: topology.Operator, Vhost: vhost, ClientID: purpose, InProcess: true, Essential: true, HearsCancels: true,
		Properties: amqp.Table{"connection_name": purpose},
	}, a)
	if refusal != nil {
		return refusal
	}
	a.conn = conn
	ctx := conn.Start(context.Background())
	conn.Turn().Begin()
	defer conn.Turn().End()
	if a.channel, err = conn.OpenChannel(1, a); err != nil {
		return err
	}
	defer conn.Flush()
	return f(ctx)
}

func (a *agent) finish(err error) error { return a.Finish(a.channel, err) }

// attend serves the connection until it fails, loses its consumer, or is stopped.
func (a *agent) attend() {
	for range a.wake {
		if a.stopped.Load() || a.conn.State() != messaging.Running {
			return
		}
		a.conn.Turn().Begin()
		a.conn.Attend()
		a.conn.Turn().End()
	}
}

// stop makes attend return.
func (a *agent) stop() {
	a.stopped.Store(true)
	a.Interrupt()
}

func (a *agent) close() {
	if a.conn != nil {
		a.conn.End(nil, func() {})
	}
}

func (a *agent) Interrupt() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// AppendDelivery appends a byte, so that Write follows.
func (a *agent) AppendDelivery(dst []byte, d messaging.Delivery) []byte {
	a.to.pass(&d)
	return append(dst, 0)
}

func (a *agent) Write([]byte, *slots.Slot) error {
	a.to.flush()
	return nil
}

func (a *agent) AppendCancelled(dst []byte, _ string) []byte  { a.stop(); return dst }
func (a *agent) AppendClose(dst []byte, _ *amqp.Error) []byte { a.stop(); return dst }
func (a *agent) Close()                                       { a.stop() }

func (*agent) Describe(d *apitypes.Connection) { d.Protocol = "MQTT" }
func (*agent) Addresses() (local, remote net.Addr) {
	return &net.UnixAddr{Net: "pipe", Name: "pipe"}, &net.UnixAddr{Net: "pipe", Name: "pipe"}
}

func (*agent) AppendPiece(dst, rest []byte) ([]byte, int) {
	return dst, min(len(rest), messaging.MaxPiece)
}
func (*agent) AppendAck(dst []byte, _ uint64, _ bool) []byte { return dst }
func (*agent) AppendNack(dst []byte, _ uint64) []byte        { return dst }
func (*agent) AppendHeartbeat(dst []byte) []byte             { return dst }
func (*agent) AppendBlocked(dst []byte, _ string) []byte     { return dst }
func (*agent) Traffic() (received, sent uint64)              { return 0, 0 }
func (*agent) HasHungUp() bool                               { return false }
func (*agent) HangUp()                                       {}
