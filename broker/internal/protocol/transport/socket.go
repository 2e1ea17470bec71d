package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/host/network"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/buffers"
)

// ErrEvicted ends a connection whose late publishes are dropped.
var ErrEvicted = errors.New("client has left, and a new one needs its place")

// Socket is a client's socket. It has those methods of messaging.Peer that are the same for all protocols.
type Socket struct {
	Conn  net.Conn
	Input *buffers.Reader
	Web   *WebStream // nil unless the client speaks AMQP over WebSocket
	Page  login.Page // that has opened the WebSocket; zero for none

	tls     *tls.ConnectionState // nil without TLS
	sink    *buffers.Sink        // owned by the connection's writer
	sent    atomic.Uint64        // bytes written
	evicted atomic.Bool
}

// ShakeHands runs the handshake of TLS, if the socket has one. The door paces its steps.
func (s *Socket) ShakeHands(ctx context.Context, door slots.Door) error {
	secure, is := s.Conn.(*tls.Conn)
	if !is {
		return nil
	}
	handshake := func() error { return secure.HandshakeContext(ctx) }
	var err error
	if inner, is := secure.NetConn().(*slots.Conn); is {
		err = inner.Pace(door, handshake)
	} else {
		err = handshake()
	}
	if err != nil {
		return fmt.Errorf("tls: %w", err)
	}
	s.tls = new(secure.ConnectionState())
	return nil
}

// HasTLS reports whether the handshake of TLS has run.
func (s *Socket) HasTLS() bool { return s.tls != nil }

// Certificate returns the client's verified certificate, or nil.
func (s *Socket) Certificate() *x509.Certificate {
	if s.tls == nil || len(s.tls.VerifiedChains) == 0 {
		return nil
	}
	return s.tls.VerifiedChains[0][0]
}

// DescribeTLS adds the details of TLS to a connection's description.
func (s *Socket) DescribeTLS(d *apitypes.Connection) {
	if s.tls == nil {
		return
	}
	d.TLS, d.TLSVersion = true, apitypes.OrNull(tls.VersionName(s.tls.Version))
	d.TLSCipher = apitypes.OrNull(tls.CipherSuiteName(s.tls.CipherSuite))
	if len(s.tls.PeerCertificates) > 0 {
		d.PeerCertificate = apitypes.OrNull(s.tls.PeerCertificates[0].Subject.String())
	}
}

// ProtocolName returns a protocol's name for the list of connections.
func (s *Socket) ProtocolName(overTCP string) string {
	if s.Web != nil {
		return "Web " + overTCP
	}
	return overTCP
}

// WriteNow writes past the connection's writer. REQUIRES: the writer has not started, or has ended.
func (s *Socket) WriteNow(b []byte) error {
	s.sent.Add(uint64(len(b)))
	if s.Web != nil {
		return s.Web.write(b)
	}
	_, err := s.Conn.Write(b)
	return err
}

// CloseWrite shuts down the writing side of the socket.
func (s *Socket) CloseWrite() error {
	if s.Web != nil {
		if err := s.Web.writeClose(); err != nil {
			return err
		}
	}
	half, ok := s.Conn.(interface{ CloseWrite() error }) // TCP and TLS sockets have it
	if !ok {
		return errors.ErrUnsupported
	}
	return half.CloseWrite()
}

// IsEvicted reports whether the socket had to make room: see Server.Abandon.
func (s *Socket) IsEvicted() bool { return s.evicted.Load() }

// Write implements messaging.Peer. So do the following methods.
func (s *Socket) Write(b []byte, slot *slots.Slot) error {
	if s.Web != nil {
		slot.End()
		defer slot.Begin()
		return s.WriteNow(b)
	}
	if s.sink == nil {
		s.sink = buffers.NewSink(s.Conn, slot)
	}
	n, err := s.sink.Write(b)
	s.sent.Add(uint64(n))
	return err
}

func (s *Socket) Interrupt() { s.Conn.SetReadDeadline(time.Now()) }
func (s *Socket) Close()     { s.Conn.Close() }

func (s *Socket) HasHungUp() bool {
	if own, has := innermost(s.Conn).(network.Hangups); has {
		return own.HasHungUp()
	}
	return hungUp(s.Conn)
}

func (s *Socket) HangUp() {
	if own, has := innermost(s.Conn).(network.Hangups); has {
		own.HangUp()
	} else {
		hangUp(s.Conn)
	}
}

func (s *Socket) Addresses() (local, remote net.Addr) { return s.Conn.LocalAddr(), s.Conn.RemoteAddr() }
func (s *Socket) Traffic() (received, sent uint64)    { return s.Input.Received(), s.sent.Load() }

func (s *Socket) Arrivals() (arrived, read uint64) {
	state := inspect(s.Conn)
	if state.arrived <= state.unread { // Some kernels and sandboxes don't count.
		return 0, 0
	}
	return state.arrived, state.arrived - state.unread
}

// innermost returns the socket below TLS and the PROXY protocol.
func innermost(socket net.Conn) net.Conn {
	if outer, wraps := socket.(interface{ NetConn() net.Conn }); wraps {
		return innermost(outer.NetConn())
	}
	return socket
}
