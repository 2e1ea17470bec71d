package amqp091server

import (
	"context"
	"log/slog"
	"net"

	"github.com/mirrormq/mirrormq/broker/internal/login"
)

// StartInProcess serves a link's local end on a pipe. The user is the link's owner, so no password is checked.
func (s *Server) StartInProcess(pipe net.Conn, client net.Addr, user *login.Identity) {
	s.Start(context.Background(), inProcessConn{pipe, client, user}, s)
}

// inProcessConn is the server's end of an in-process connection.
type inProcessConn struct {
	net.Conn
	client net.Addr
	user   *login.Identity // its name is "" for a link without an owner, which has no access
}

// RemoteAddr implements net.Conn.
func (c inProcessConn) RemoteAddr() net.Addr { return c.client }

// quietHandler logs records below Warn only if debug logging is on. It is used for the local ends of
// links, because a failing link reconnects every few seconds. The link logs its own error, once.
type quietHandler struct{ slog.Handler }

// Enabled implements slog.Handler.
func (h quietHandler) Enabled(ctx context.Context, level slog.Level) bool {
	if level < slog.LevelWarn {
		level = slog.LevelDebug
	}
	return h.Handler.Enabled(ctx, level)
}
