package backbone

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	// firstByteWait is how long the relay waits to see whether a caller begins TLS. A join request of release 0.7.0
	// waits for the server to speak first, and gives up after reachTime.
	firstByteWait = reachTime / 3
	// tlsRecordStart is the first byte of a TLS handshake.
	tlsRecordStart = 0x16
	// acceptPause follows a failed accept, as when the process has no file descriptor left.
	acceptPause = 50 * time.Millisecond
)

// relay listens at the backbone address in place of the embedded server, and passes each connection to that server
// over loopback. That costs system calls, so a broker has a relay only if the server's own listener won't do:
//
//   - At 0.0.0.0, that listener would also open IPv6.
//   - While plain text is allowed, that listener would refuse TLS (transition.go).
type relay struct {
	listener net.Listener
	secure   *tls.Config // if set, the relay itself answers the callers that begin TLS
	callers  sync.Map    // the callers' addresses, by the addresses that the server sees
	stop     context.CancelFunc
	running  sync.WaitGroup
}

// start begins to pass connections to the server's address. The logger gets the failed handshakes.
func (r *relay) start(server string, logger *serverLogger) {
	ctx, stop := context.WithCancel(context.Background())
	r.stop = stop
	r.running.Go(func() {
		for {
			caller, err := r.listener.Accept()
			if err == nil {
				r.running.Go(func() { r.serve(ctx, caller, server, logger) })
			} else if base.Sleep(ctx, acceptPause) != nil {
				return
			}
		}
	})
}

// close ends all connections, and waits for their goroutines.
func (r *relay) close() {
	if r.stop != nil {
		r.stop()
	}
	_ = r.listener.Close()
	r.running.Wait()
}

// callerOf returns the real address of a connection that the server sees at the given address.
func (r *relay) callerOf(seen string) string {
	if caller, isRelayed := r.callers.Load(seen); isRelayed {
		return caller.(string)
	}
	return seen
}

func (r *relay) serve(ctx context.Context, socket net.Conn, server string, logger *serverLogger) {
	ctx, hangUp := context.WithCancel(ctx)
	defer hangUp()
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	caller, err := r.greet(ctx, socket)
	if err != nil {
		logger.handshakeFailed(socket.RemoteAddr().String(), err)
		return
	}
	inner, err := new(net.Dialer).DialContext(ctx, "tcp", server)
	if err != nil {
		return // The caller dials again.
	}
	context.AfterFunc(ctx, func() { _ = inner.Close() })
	r.callers.Store(inner.LocalAddr().String(), socket.RemoteAddr().String())
	defer r.callers.Delete(inner.LocalAddr().String())
	r.running.Go(func() {
		if _, err := io.Copy(inner, caller); err != nil {
			hangUp()
		}
		_ = inner.(*net.TCPConn).CloseWrite() // The server then closes its end.
	})
	_, _ = io.Copy(caller, inner)
}

// greet returns the bytes of a connection as the server expects them.
func (r *relay) greet(ctx context.Context, socket net.Conn) (net.Conn, error) {
	if r.secure == nil {
		return socket, nil
	}
	peeked := peekedConn{socket, bufio.NewReader(socket)}
	_ = socket.SetReadDeadline(time.Now().Add(firstByteWait))
	first, err := peeked.reader.Peek(1)
	_ = socket.SetReadDeadline(time.Time{})
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return socket, nil
	case err != nil:
		return nil, err
	case first[0] != tlsRecordStart:
		return peeked, nil
	}
	ctx, cancel := context.WithTimeout(ctx, routeHandshakeTime)
	defer cancel()
	secure := tls.Server(peeked, r.secure)
	return secure, secure.HandshakeContext(ctx)
}

// peekedConn is a connection whose first bytes are in a buffer.
type peekedConn struct {
	net.Conn
	reader *bufio.Reader
}

func (p peekedConn) Read(b []byte) (int, error) { return p.reader.Read(b) }
