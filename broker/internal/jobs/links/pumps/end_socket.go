package pumps

import (
	"bufio"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// closeTimeout is how long an end may take to finish its work and say goodbye. After that, its
	// socket is closed.
	closeTimeout = time.Second
	socketBuffer = 64 << 10
	// maxHeldBytes bounds the messages that a link holds in memory. The prefetch count alone would allow
	// a thousand messages of the largest size.
	maxHeldBytes = 32 << 20
)

// socket is the transport of an End. It adds what the AMQP libraries lack: several messages in one
// write, a bound on the bytes that have been read ahead, and a way to end every blocked call.
type socket struct {
	net.Conn          // with TLS, if the URI asks for it
	raw      net.Conn // without TLS, so that closing never waits for the peer
	Closed   chan struct{}
	close    sync.Once

	in          *bufio.Reader
	held        atomic.Int64  // bytes of the messages that were read and are not yet released
	released    chan struct{} // wakes Read
	readTimeout atomic.Int64  // the latest read deadline, as a duration from the call of SetReadDeadline

	sortsBindings atomic.Bool // see SortBindings

	out struct {
		sync.Mutex
		*bufio.Writer
		batches int // number of running calls of socket.batch
	}
}

func newSocket(conn, raw net.Conn) *socket {
	s := &socket{Conn: conn, raw: raw, Closed: make(chan struct{}), released: make(chan struct{}, 1)}
	s.in, s.out.Writer = bufio.NewReaderSize(conn, socketBuffer), bufio.NewWriterSize(conn, socketBuffer)
	return s
}

// Read waits while the link holds too many bytes. A failed read closes the socket, because amqp091-go
// can't shut down while one of its writes is stuck.
func (s *socket) Read(p []byte) (int, error) {
	for s.isFull() {
		select {
		case <-s.released:
		case <-s.Closed:
			return 0, net.ErrClosed
		}
	}
	// Only the peer's silence may count as missed heartbeats: neither the pause above, nor an alarm that
	// blocks a write. amqp091-go can't renew the deadline while a write is blocked.
	if timeout := time.Duration(s.readTimeout.Load()); timeout > 0 && s.in.Buffered() == 0 {
		_ = s.Conn.SetReadDeadline(time.Now().Add(timeout)) // The read reports a closed socket.
	}
	n, err := s.in.Read(p)
	if err != nil {
		s.Close()
	}
	return n, err
}

// SetReadDeadline implements net.Conn.
func (s *socket) SetReadDeadline(t time.Time) error {
	s.readTimeout.Store(int64(time.Until(t).Round(time.Millisecond)))
	return s.Conn.SetReadDeadline(t)
}

// hold counts a message against maxHeldBytes, until release is called with the same size.
func (s *socket) hold(size int) { s.held.Add(int64(size)) }

func (s *socket) isFull() bool { return s.held.Load() > maxHeldBytes }

func (s *socket) release(size int) {
	if s.held.Add(int64(-size))+int64(size) > maxHeldBytes {
		select {
		case s.released <- struct{}{}:
		default:
		}
	}
}

// Write sends p at once, unless a batch is in progress.
func (s *socket) Write(p []byte) (int, error) {
	s.out.Lock()
	defer s.out.Unlock()
	n, err := s.out.Write(p)
	if err == nil && s.out.batches == 0 {
		err = s.out.Flush()
	}
	return n, err
}

// batch collects the writes of f into few system calls. f must not wait for an answer of the peer.
func (s *socket) batch(f func() error) error {
	s.out.Lock()
	s.out.batches++
	s.out.Unlock()
	err := f()
	s.out.Lock()
	defer s.out.Unlock()
	if s.out.batches--; s.out.batches > 0 {
		return err
	}
	flushErr := s.out.Flush()
	if err == nil {
		err = flushErr
	}
	return err
}

// Close ends all reads and writes at once.
func (s *socket) Close() error {
	s.close.Do(func() {
		close(s.Closed)
		s.raw.Close()
	})
	return nil
}

// closeAfter closes the socket once ctx has ended, with a delay of closeTimeout. Calling the returned
// function before ctx ends cancels this.
// The delay lets a healthy peer confirm the messages in flight, so that they are not passed twice.
func (s *socket) closeAfter(ctx context.Context) (stop func() bool) {
	return context.AfterFunc(ctx, func() { time.AfterFunc(closeTimeout, func() { s.Close() }) })
}

// within runs f, and closes the socket if f takes longer than timeout.
func (s *socket) within(timeout time.Duration, f func() error) error {
	defer time.AfterFunc(timeout, func() { s.Close() }).Stop()
	return f()
}
