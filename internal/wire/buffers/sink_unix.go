//go:build unix

package buffers

import (
	"io"
	"os"
	"syscall"
)

// rawSink writes through a file descriptor. That is the only way to learn that a socket is full
// before blocking on it.
type rawSink struct {
	raw syscall.RawConn
	// rawSink.try caches the method value tryWrite.
	try func(fd uintptr) (done bool)

	// The state of the current call to write.
	left []byte
	err  error
	slot Slot
	// rawSink.full is set when the slot was released because the socket was full.
	full bool
}

func (s *rawSink) open(w io.Writer) {
	s.raw = rawConn(w)
	s.try = s.tryWrite
}

func (s *rawSink) usable() bool { return s.raw != nil }

func (s *rawSink) write(b []byte, slot Slot) (int, error) {
	s.left, s.err, s.slot, s.full = b, nil, slot, false
	for {
		err := s.raw.Write(s.try)
		if s.full {
			s.full = false
			slot.Begin() // Begin may block. It is not called in tryWrite, because blocking there would also block Close.
		}
		if err == nil {
			err = s.err
		}
		if err != nil || len(s.left) == 0 {
			n := len(b) - len(s.left)
			s.left = nil
			return n, err
		}
	}
}

// tryWrite writes without blocking. If the socket is full it returns false, and is called again
// once the socket is writable. That second call returns true without writing.
func (s *rawSink) tryWrite(fd uintptr) (done bool) {
	if s.full {
		return true
	}
	for len(s.left) > 0 {
		n, err := syscall.Write(int(fd), s.left)
		switch {
		case err == syscall.EINTR:
		case err == syscall.EAGAIN:
			s.full = true
			s.slot.End()
			return false
		case err != nil:
			s.err = os.NewSyscallError("write", err)
			return true
		default:
			s.left = s.left[n:]
		}
	}
	return true
}
