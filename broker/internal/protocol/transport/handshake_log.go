package transport

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"syscall"

	"github.com/mirrormq/mirrormq/internal/base"
)

// LogRefusal logs why a handshake has failed. It logs nothing for a peer that leaves before its first byte
// of the protocol, because the health checks of load balancers do that.
func (s *Socket) LogRefusal(log *slog.Logger, err error) {
	left := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	switch {
	case base.IsLogged(err), left && s.Input.Received() == 0:
	case s.beganWithProxyHeader(err):
		log.Info("connection refused", "err", "it begins with a header of the PROXY protocol: name the proxy's address in --proxy-from")
	default:
		log.Info("connection refused", "err", err)
	}
}

// beganWithProxyHeader reports whether err was caused by a header of version 1 or 2 of the PROXY protocol.
func (s *Socket) beganWithProxyHeader(err error) bool {
	first := s.Input.Unread()
	if record, is := errors.AsType[tls.RecordHeaderError](err); is {
		first = record.RecordHeader[:]
	}
	return bytes.HasPrefix(first, []byte("PROXY")) || bytes.HasPrefix(first, []byte("\r\n\r\n\x00"))
}
