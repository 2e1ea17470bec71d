package buffers

import "io"

// source supplies a Reader with bytes. Its only method does a single read, into the buffer that
// Reader.readSpace returns, and then calls Reader.recordRead. The method returns 0 bytes only
// together with an error.
type source interface {
	read(r *Reader) (n int, err error)
}

// maxEmptyReads limits how many times in a row a stream may return neither bytes nor an error.
const maxEmptyReads = 100

// streamSource reads from any io.Reader. Such a stream can't be polled. If a read didn't fill the
// buffer, the next read will probably block, so that read gets the smallest buffer. Once a read fills
// the smallest buffer, the following read gets a larger buffer.
type streamSource struct {
	stream  io.Reader
	drained bool
}

func (s *streamSource) read(r *Reader) (int, error) {
	for range maxEmptyReads {
		room := r.readSpace(s.drained)
		r.slot.End()
		n, err := s.stream.Read(room)
		r.slot.Begin()
		if n > 0 {
			s.drained = !r.recordRead(n, len(room))
			return n, err
		}
		if err != nil {
			s.drained = true
			return 0, err
		}
	}
	return 0, io.ErrNoProgress
}
