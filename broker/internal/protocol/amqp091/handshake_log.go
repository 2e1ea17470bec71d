package amqp091

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"syscall"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// logRefusal logs why a handshake has failed. It logs nothing for a peer that leaves before its first byte
// of AMQP, because the health checks of load balancers do that.
func (c *connection) logRefusal(err error) {
	left := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	switch {
	case base.IsLogged(err), errors.Is(err, errNoLogin), left && c.reader.Received() == 0:
	case c.beganWithProxyHeader(err):
		c.log.Info("connection refused", "err", "it begins with a header of the PROXY protocol: name the proxy's address in --proxy-from")
	default:
		c.log.Info("connection refused", "err", err)
	}
}

// beganWithProxyHeader reports whether err was caused by a header of version 1 or 2 of the PROXY protocol.
func (c *connection) beganWithProxyHeader(err error) bool {
	var first []byte
	if record, is := errors.AsType[tls.RecordHeaderError](err); is {
		first = record.RecordHeader[:]
	} else if errors.Is(err, amqp.ErrProtocolHeader) {
		first = c.reader.Pending()
	}
	return bytes.HasPrefix(first, []byte("PROXY")) || bytes.HasPrefix(first, []byte("\r\n\r\n\x00"))
}
