//go:build unix

package buffers

import (
	"io"
	"net"
	"os"
	"syscall"
)

// newSource returns a source for r. Sockets are read through their file descriptors, so that no
// buffer is held while waiting for data. This applies only if r itself is a TCP or Unix socket,
// because a wrapper such as TLS may have its own Read.
func newSource(r io.Reader) source {
	raw := rawConn(r)
	if raw == nil {
		return &streamSource{stream: r, drained: true}
	}
	s := &socketSource{raw: raw}
	s.try = s.tryRead
	return s
}

// rawConn returns the raw connection of a TCP or Unix socket, or nil for anything else.
func rawConn(socket any) syscall.RawConn {
	var raw syscall.RawConn
	var err error
	switch c := socket.(type) {
	case *net.TCPConn:
		raw, err = c.SyscallConn()
	case *net.UnixConn:
		raw, err = c.SyscallConn()
	}
	if err != nil {
		return nil
	}
	return raw
}

// socketSource takes a buffer only when the socket has bytes for it.
type socketSource struct {
	raw syscall.RawConn
	// The field try holds the method value s.tryRead, so that the value is created only once.
	try func(fd uintptr) (done bool)

	// These fields hold the Reader and the results while the method read runs. They are nil and 0 otherwise.
	reader *Reader
	n      int
	err    error
	// The field empty is set when tryRead has found no data and has therefore released the Reader's Slot.
	empty bool
}

func (s *socketSource) read(r *Reader) (int, error) {
	s.reader, s.n, s.err, s.empty = r, 0, nil, false
	for {
		err := s.raw.Read(s.try)
		waited := s.empty
		if waited {
			s.empty = false
			r.slot.Begin() // Begin may block. It is not called in tryRead, because blocking there would also block Close.
		}
		if err == nil {
			err = s.err
		}
		if err != nil || !waited {
			s.reader = nil
			return s.n, err
		}
	}
}

// tryRead reads without blocking. If there is no data, it releases the buffer and the slot and
// returns false. It is called again once the socket is readable, and then returns true without
// reading.
func (s *socketSource) tryRead(fd uintptr) (done bool) {
	if s.empty {
		return true
	}
	room := s.reader.readSpace(false)
	for {
		n, err := syscall.Read(int(fd), room)
		switch {
		case err == syscall.EINTR:
			continue
		case err == syscall.EAGAIN:
			s.reader.Shrink()
			s.empty = true
			s.reader.slot.End()
			return false
		case err != nil:
			s.err = os.NewSyscallError("read", err)
		case n == 0:
			s.err = io.EOF
		default:
			s.reader.recordRead(n, len(room))
			s.n = n
		}
		return true
	}
}
