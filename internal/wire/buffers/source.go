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

// streamSource reads from any io.Reader. Such a stream can't be polled. If a read didn't fill its
// space, the next read will probably block. Between two frames, that read gets only the array first, so an idle
// stream holds no buffer. Within a frame it gets the smallest buffer. Once a read fills the smallest buffer, the
// following read gets a larger buffer.
type streamSource struct {
	stream  io.Reader
	drained bool
	first   [256]byte
}

func (s *streamSource) read(r *Reader) (int, error) {
	for range maxEmptyReads {
		read := s.readIntoBuffer
		if s.drained && r.start == r.end {
			read = s.readFirst
		}
		n, err := read(r)
		if n > 0 {
			return n, err
		}
		if err != nil {
			s.drained = true
			return 0, err
		}
	}
	return 0, io.ErrNoProgress
}

func (s *streamSource) readFirst(r *Reader) (int, error) {
	r.Release()
	n, err := s.wait(r, s.first[:])
	if n > 0 {
		room := r.readSpace(false)
		r.recordRead(copy(room, s.first[:n]), len(room))
		s.drained = n < len(s.first)
	}
	return n, err
}

func (s *streamSource) readIntoBuffer(r *Reader) (int, error) {
	room := r.readSpace(s.drained)
	n, err := s.wait(r, room)
	if n > 0 {
		s.drained = !r.recordRead(n, len(room))
	}
	return n, err
}

// wait reads without the Reader's slot.
func (s *streamSource) wait(r *Reader, room []byte) (int, error) {
	r.slot.End()
	defer r.slot.Begin()
	return s.stream.Read(room)
}
