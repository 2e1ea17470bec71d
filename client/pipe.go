package client

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// pipeSize is the maximum number of bytes that a pipe buffers.
const pipeSize = 32 << 10

// pipe buffers writes to the socket of a publishing connection. amqp091-go writes at least once per
// message, and that system call is the main cost of a small message. So a sender that has more to
// write calls pipe.hold. While the pipe is held, it collects up to pipeSize bytes for a single write.
// On every connection, the pipe also notes when the broker was last heard.
type pipe struct {
	net.Conn
	heard atomic.Int64 // the time of the last read, since programStart

	mu struct {
		sync.Mutex
		holders int
		kept    []byte
	}
}

// programStart turns the monotonic clock into a number.
var programStart = time.Now()

func (p *pipe) Read(b []byte) (int, error) {
	n, err := p.Conn.Read(b)
	if n > 0 {
		p.heard.Store(int64(time.Since(programStart)))
	}
	return n, err
}

// silence returns for how long no byte has arrived.
func (p *pipe) silence() time.Duration {
	return time.Since(programStart) - time.Duration(p.heard.Load())
}

// Write writes b to the socket, or buffers it while the pipe is held. If a flush fails, the pipe
// closes the socket, so that the goroutine that reads from the socket notices the failure.
func (p *pipe) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.kept)+len(b) > pipeSize {
		if err := p.flush(); err != nil {
			return 0, err
		}
	}
	if (p.mu.holders == 0 && len(p.mu.kept) == 0) || len(b) > pipeSize {
		return p.Conn.Write(b)
	}
	p.mu.kept = append(p.mu.kept, b...)
	if p.mu.holders == 0 {
		return len(b), p.flush()
	}
	return len(b), nil
}

// hold makes the pipe buffer writes until release is called.
func (p *pipe) hold() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.holders++
}

// release ends a hold and flushes the buffer, including the writes of other holders.
func (p *pipe) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.holders--
	_ = p.flush() // On error, flush has closed the socket.
}

// flush writes the buffer to the socket. REQUIRES: mu held.
func (p *pipe) flush() error {
	if len(p.mu.kept) == 0 {
		return nil
	}
	_, err := p.Conn.Write(p.mu.kept)
	p.mu.kept = p.mu.kept[:0]
	if err != nil {
		_ = p.Conn.Close() // The write error is more useful than an error from Close.
	}
	return err
}
