package buffers

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
)

// choppedStream returns pieces of random sizes.
type choppedStream struct {
	io.Reader
	random *rand.Rand
}

func (s choppedStream) Read(b []byte) (int, error) {
	return s.Reader.Read(b[:min(len(b), 1<<s.random.IntN(20))])
}

func TestAReaderKeepsEveryByteWhileItsBuffersChange(t *testing.T) {
	stream := make([]byte, 2<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(stream) // It never fails.
	for seed := range uint64(10) {
		random := rand.New(rand.NewPCG(seed, 1))
		var r Reader
		r.Open(choppedStream{bytes.NewReader(stream), random})
		for rest := stream; len(rest) > 0; {
			frame := min(len(rest), 1<<random.IntN(19))
			for len(r.Unread()) < frame {
				if err := r.Fill(); err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
			}
			if !bytes.Equal(r.Unread()[:frame], rest[:frame]) {
				t.Fatalf("seed %d: the frame at %d has other bytes", seed, len(stream)-len(rest))
			}
			r.Discard(frame)
			rest = rest[frame:]
			[]func(){r.Shrink, r.Detach, r.Grow}[random.IntN(3)]()
		}
		if err := r.Fill(); err != io.EOF {
			t.Errorf("seed %d: the end gives %v, want io.EOF", seed, err)
		}
	}
}

func TestAnEndWithinAFrameIsUnexpected(t *testing.T) {
	var r Reader
	r.Open(bytes.NewReader([]byte("half")))
	if first, second := r.Fill(), r.Fill(); first != nil || !errors.Is(second, io.ErrUnexpectedEOF) {
		t.Errorf("Fill returns %v and then %v, want nil and io.ErrUnexpectedEOF", first, second)
	}
}

type spentBudget struct{ noBudget }

func (spentBudget) MayReadAhead() bool { return false }

func TestAReaderReadsAheadOnlyWithinItsBudget(t *testing.T) {
	for budget, want := range map[Budget]int{noBudget{}: LargestBuffer, spentBudget{}: bufferSizes[0]} {
		var r Reader
		r.Open(bytes.NewReader(make([]byte, 1<<20)))
		r.SetBudget(budget)
		for range 4 {
			if err := r.Fill(); err != nil {
				t.Fatal(err)
			}
			r.Discard(len(r.Unread()))
		}
		if r.Size() != want {
			t.Errorf("with a %T, the buffer has %d bytes, want %d", budget, r.Size(), want)
		}
	}
}

// watchedStream records the size of the Reader's buffer during each read.
type watchedStream struct {
	io.Reader
	reader *Reader
	held   int
}

func (s *watchedStream) Read(b []byte) (int, error) {
	s.held = s.reader.Size()
	return s.Reader.Read(b)
}

// A stream of TLS or WebSocket can't be polled, so its read is where an idle connection waits.
func TestAnIdleStreamHoldsNoBuffer(t *testing.T) {
	for _, size := range []int{8, 600, 40_000} {
		var r Reader
		stream := &watchedStream{Reader: bytes.NewReader(make([]byte, size)), reader: &r}
		r.Open(stream)
		for r.Fill() == nil {
			r.Discard(len(r.Unread()))
		}
		if r.Received() != uint64(size) || stream.held != 0 {
			t.Errorf("after %d of %d bytes, the wait holds a buffer of %d bytes, want none", r.Received(), size, stream.held)
		}
	}
}
