package transport

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/buffers"
	"github.com/mirrormq/mirrormq/internal/wire/websocket"
)

// Conn is the reader's part of a protocol that has no handshake for closing, over TCP or WebSocket:
//
//	Open, then Fill until the login has arrived, then Connect
//	Begin
//	for { cut a frame from Input; Admit it; handle it, or Await more input }
//	Finish, Leave
//
// A protocol whose frames announce their sizes uses Unread, Take and AwaitFrame instead of Input and Await.
// The goroutine that calls these methods owns the fields.
type Conn struct {
	*messaging.Connection // nil until Connect

	Log       *slog.Logger
	Socket    Socket
	Input     buffers.Reader
	Heartbeat Heartbeat
	Plain     *messaging.Channel // takes the messages that get no answer; the protocol opens it after Begin
	Farewell  []byte             // the last words, which Leave writes

	server *Server
	name   string
	web    *websocket.Reader // nil without WebSocket
	held   int               // the bytes of Input's buffer that count as held memory
	large  largeFrame
	ending Ending
	// hasReadAhead says that Input may have frames which the protocol has not seen.
	hasReadAhead bool
}

// Open takes a socket, and runs the handshakes of TLS and, unless web is nil, of WebSocket. It returns the
// headers that websocket.Upgrade returns.
func (c *Conn) Open(ctx context.Context, s *Server, socket net.Conn, web *protocolconf.Web, subprotocols []string) (http.Header, error) {
	c.server, c.name = s, messaging.ConnectionName(socket.LocalAddr(), socket.RemoteAddr())
	c.Log, c.Socket.Conn, c.Socket.Input = s.Log.With("connection", c.name), socket, &c.Input
	socket.SetDeadline(time.Now().Add(LoginTimeout))
	if err := c.Socket.ShakeHands(ctx, c.server.Handshakes); err != nil || web == nil {
		c.Input.Open(socket)
		return nil, err
	}
	reader, header, err := websocket.Upgrade(socket, endpointOf(web), subprotocols)
	if err != nil {
		return nil, fmt.Errorf("websocket: %w", err)
	}
	c.web, c.Socket.Page = reader, pageOf(header, web)
	c.Input.Open(c.web)
	return header, nil
}

func endpointOf(web *protocolconf.Web) websocket.Endpoint {
	return websocket.Endpoint{Path: web.Path, Origins: web.Origins, HSTS: web.HSTS}
}

// pageOf describes the web page that has sent the headers of a handshake.
func pageOf(header http.Header, web *protocolconf.Web) login.Page {
	origin, host := header.Get("Origin"), header.Get("Host")
	return login.Page{
		Origin:     origin,
		IsTrusted:  login.IsOwnPage(origin, host) || endpointOf(web).Lists(origin),
		IsIndirect: login.IsIndirect(&http.Request{Host: host, Header: header}),
	}
}

// IsWeb reports whether the client speaks WebSocket. Safe from any goroutine.
func (c *Conn) IsWeb() bool { return c.web != nil }

// Fill reads once, and answers a ping of WebSocket.
func (c *Conn) Fill() error {
	err := c.Input.Fill()
	c.Heartbeat.noteRead(c.Input.Received())
	if c.web == nil {
		return err
	}
	if pong := c.web.TakePong(); pong != nil && c.Connection == nil {
		_ = c.Socket.WriteNow(pong) // The next read fails too.
	} else if pong != nil {
		c.Send(func(dst []byte) []byte { return append(dst, pong...) })
	}
	if err == websocket.ErrNoData {
		return nil
	}
	return err
}

// Connect is like Service.Connect. It fills in the client's name and log.
func (c *Conn) Connect(client messaging.Client, peer messaging.Peer) *amqp.Error {
	c.Socket.Conn.SetDeadline(time.Time{})
	client.Name, client.Log, client.HearsCancels, client.WholeBodies = c.name, c.Log, true, true
	client.HasTLS = c.Socket.HasTLS()
	connection, refusal := c.server.Service.Connect(client, peer)
	if refusal != nil {
		return refusal
	}
	c.Connection = connection
	c.server.Opened(c.Socket.Conn, connection)
	return nil
}

// Refuse logs why the handshake has failed, and calls Leave.
func (c *Conn) Refuse(err error) {
	c.Socket.LogRefusal(c.Log, err)
	c.Leave()
}

// Begin starts the writer and the heartbeats, and takes the reader's slot. It returns the context for requests.
func (c *Conn) Begin(ctx context.Context) context.Context {
	ctx = c.Start(ctx)
	c.Heartbeat.Start(c.Connection, &c.Socket)
	c.ending.Start(c.server, c.Connection, &c.Socket, c.Log, NoticeTime)
	if c.web != nil {
		c.WhileBlocked(c.noticeWebClose)
	}
	c.Socket.Web.Serve(c.Connection)
	c.CPUSlot().Begin()
	c.Input.SetSlot(c.CPUSlot())
	c.Input.SetBudget(c.InputBudget())
	return ctx
}

// Finish ends the connection after the last frame. err is nil if it ends in order.
func (c *Conn) Finish(err error) {
	c.Flush()
	c.Input.Release()
	c.Hold(-c.held)
	c.Discard(&c.large.Assembly)
	c.End(err, func() {
		c.Heartbeat.Stop()
		c.Socket.Conn.SetWriteDeadline(time.Now().Add(CloseTimeout))
	})
}

// Leave writes the last words, and lets the client close the socket. Otherwise unread input would reset the
// TCP connection, and the client could lose those words.
func (c *Conn) Leave() {
	if c.web != nil {
		c.Farewell = websocket.AppendClose(c.Farewell)
	}
	c.Socket.Conn.SetWriteDeadline(time.Now().Add(CloseTimeout))
	if (len(c.Farewell) > 0 && c.Socket.WriteNow(c.Farewell) != nil) || c.Socket.CloseWrite() != nil {
		c.Socket.Close()
		return
	}
	c.server.Linger(c.Socket.Conn)
}

// Admit waits while the client must not be served, and releases its resources once the connection closes. It
// returns false if the reader must stop. Otherwise the state may still not be Running: the reader then goes
// on for the late publishes on Plain (see Ending).
func (c *Conn) Admit(next Next, size int) bool {
	if next == Message {
		c.ExpectPublish()
	}
	if c.MustPause() {
		c.ending.Pause(next, size)
	}
	if c.State() == messaging.Running {
		return true
	}
	c.ending.Release()
	fits := c.ending.CountLate(size)
	if !fits || c.ending.IsClosedFor(NoticeTime) {
		return false
	}
	return c.Plain.TakesLatePublishes() && !c.Socket.IsEvicted()
}

// OnAbandon sets a function that the reader calls once, if the client leaves while its input waits.
func (c *Conn) OnAbandon(f func()) {
	c.ending.OnRelease = func() {
		if c.State() == messaging.Abandoned {
			f()
		}
	}
}
