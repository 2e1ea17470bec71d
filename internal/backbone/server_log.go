package backbone

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"
)

// refusalInterval is how often one reason for a failed login is logged. Brokers retry several times a second.
const refusalInterval = 10 * time.Second

var errPlain = errors.New("it talks plain text: it has no cluster secret, or its upgrade from release 0.7.0 is not finished")

// serverLogger forwards the embedded server's log lines. Most lines repeat what the backbone itself
// logs, so they get the debug level. The logger also watches for closed routes, which the server
// reports only in its log.
type serverLogger struct {
	logger    *slog.Logger
	routeLost func(to string)
	fatal     chan string
	// dialedPlain is called if another NATS server dials without TLS. callerOf is relay.callerOf.
	dialedPlain func()
	callerOf    func(seen string) string

	mu struct {
		sync.Mutex
		reasons map[string]bool // the reasons for failed logins that were logged since mu.since
		since   time.Time
	}
}

func newServerLogger(logger *slog.Logger, routeLost func(to string)) *serverLogger {
	return &serverLogger{
		logger: logger.With("from", "nats-server"), routeLost: routeLost, fatal: make(chan string, 1),
		dialedPlain: func() {}, callerOf: func(seen string) string { return seen },
	}
}

func (l *serverLogger) Noticef(format string, args ...any) {
	l.watch(fmt.Sprintf(format, args...))
}

func (l *serverLogger) Warnf(format string, args ...any) {
	l.watch(fmt.Sprintf(format, args...))
}

func (l *serverLogger) Errorf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if err := errorAmong(args); err != nil && handshakeError.isIn(text) {
		l.handshakeFailed(l.callerOf(remoteAddress(text)), err)
	} else if loginFailed.isIn(text) || wrongSecret.isIn(text) {
		l.refused(l.callerOf(remoteAddress(text)), "it has a different secret")
	}
	l.watch(text)
}

func errorAmong(args []any) error {
	for _, arg := range args {
		if err, is := arg.(error); is {
			return err
		}
	}
	return nil
}

// handshakeFailed logs why a TLS handshake has failed, unless the connection has only ended or stalled.
func (l *serverLogger) handshakeFailed(address string, err error) {
	if plainVerb(err) == connectVerb {
		l.dialedPlain()
	}
	switch {
	case plainVerb(err) != "":
		l.refused(address, errPlain.Error())
	case unknownKey.isIn(err.Error()):
		l.refused(address, "it has a different secret, or only one of the two has --cluster-tls-cert")
	case !isInterruption(err):
		l.refused(address, "TLS: "+err.Error())
	}
}

// isInterruption reports whether an error of a handshake comes from the network, and not from either end's verdict.
func isInterruption(err error) bool {
	_, isNetwork := errors.AsType[net.Error](err)
	hasEnded := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, context.Canceled)
	return (isNetwork || hasEnded) && !refusedByTLS.isIn(err.Error())
}

// The first five bytes from a NATS server without TLS: if it has dialed, and if it was dialed.
const (
	connectVerb = "CONNE"
	infoVerb    = "INFO "
)

// plainVerb returns one of those, if it has failed a TLS handshake. Otherwise it returns "".
func plainVerb(err error) string {
	bad, _ := errors.AsType[tls.RecordHeaderError](err)
	if verb := string(bad.RecordHeader[:]); verb == connectVerb || verb == infoVerb {
		return verb
	}
	return ""
}

// refused logs a failed login, incoming or outgoing.
func (l *serverLogger) refused(address, reason string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.mu.since) >= refusalInterval {
		l.mu.reasons, l.mu.since = map[string]bool{}, time.Now()
	}
	if !l.mu.reasons[reason] {
		l.mu.reasons[reason] = true
		l.logger.Warn("a connection between brokers is refused", "other", address, "why", reason)
	}
}

func (l *serverLogger) watch(text string) {
	if routeClosed.isIn(text) {
		l.routeLost(remoteName(text))
	}
	l.logger.Debug(text)
}

func (l *serverLogger) Fatalf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	l.logger.Error(text)
	select {
	case l.fatal <- text:
	default:
	}
}

func (l *serverLogger) Debugf(string, ...any) {}
func (l *serverLogger) Tracef(string, ...any) {}
