package fakes

import (
	"context"
	"net"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Server is an AMQP 0-9-1 server.
type Server interface {
	ServeConn(context.Context, net.Conn)
}

// OpeningFrames returns the frames that open a connection without heartbeats, and then channel 1.
func OpeningFrames() []byte { return OpeningFramesWith(0) }

// OpeningFramesWith is like OpeningFrames, with a heartbeat interval in seconds.
func OpeningFramesWith(heartbeat uint16) []byte { return OpeningFramesOf(nil, heartbeat) }

// OpeningFramesOf is like OpeningFramesWith, with client properties.
func OpeningFramesOf(client amqp.Table, heartbeat uint16) []byte {
	b := []byte(amqp.ProtocolHeader)
	b = amqp.AppendMethod(b, 0, &amqp.ConnectionStartOk{ClientProperties: client, Mechanism: "PLAIN", Response: "\x00guest\x00guest", Locale: "en_US"})
	b = amqp.AppendMethod(b, 0, &amqp.ConnectionTuneOk{ChannelMax: 10, FrameMax: 131072, Heartbeat: heartbeat})
	b = amqp.AppendMethod(b, 0, &amqp.ConnectionOpen{VirtualHost: "/"})
	return amqp.AppendMethod(b, 1, &amqp.ChannelOpen{})
}

// PipedClient is a client at the other end of a pipe, for tests in virtual time.
type PipedClient struct {
	net.Conn
	Methods chan amqp.Method // methods received after the handshake; closed when the connection ends
	Served  chan struct{}    // closed when the server has ended the connection
}

// PipeClient opens a connection, and channel 1, over a pipe.
func PipeClient(t *testing.T, s Server, heartbeat uint16) *PipedClient {
	t.Helper()
	return PipeClientBy(t, s, heartbeat, func(socket net.Conn) net.Conn { return socket })
}

// PipeClientBy is like PipeClient, but passes the server's socket through a wrapper function.
func PipeClientBy(t *testing.T, s Server, heartbeat uint16, by func(net.Conn) net.Conn) *PipedClient {
	t.Helper()
	client, socket := net.Pipe()
	c := &PipedClient{client, make(chan amqp.Method, 1000), make(chan struct{})}
	go func() {
		defer close(c.Served)
		s.ServeConn(t.Context(), by(socket))
	}()
	go func() {
		defer close(c.Methods)
		for r := amqp.NewReader(client, 0); ; {
			f, err := r.Next()
			if err != nil {
				return
			}
			if m, err := amqp.ParseMethod(f.Payload); err == nil && f.Type == amqp.FrameMethod {
				c.Methods <- m
			}
		}
	}()
	c.Send(t, OpeningFramesWith(heartbeat))
	for m := range c.Methods {
		if _, opened := m.(*amqp.ChannelOpenOk); opened {
			return c
		}
	}
	t.Fatal("the connection did not open")
	return nil
}

// Send writes to the server.
func (c *PipedClient) Send(t *testing.T, b []byte) {
	t.Helper()
	_, err := c.Write(b)
	testsupport.Must(t, err)
}
