package client

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"
)

// recorder is a socket that records its writes.
type recorder struct {
	net.Conn
	writes [][]byte
	broken error
	closed bool
}

func (r *recorder) Write(b []byte) (int, error) {
	if r.broken != nil {
		return 0, r.broken
	}
	r.writes = append(r.writes, bytes.Clone(b))
	return len(b), nil
}

func (r *recorder) Close() error {
	r.closed = true
	return nil
}

func TestHeldPipeBuffersWrites(t *testing.T) {
	socket := &recorder{}
	p := &pipe{Conn: socket}
	write := func(b string, writes int) {
		t.Helper()
		if n, err := p.Write([]byte(b)); n != len(b) || err != nil {
			t.Errorf("Write = %d, %v, want all bytes written", n, err)
		}
		if len(socket.writes) != writes {
			t.Errorf("the socket got %d writes, want %d", len(socket.writes), writes)
		}
	}
	write("1", 1)
	p.hold()
	write("2", 1)
	p.hold()
	write("3", 1)
	p.release() // One of the two holds remains, but this call flushes all buffered bytes.
	if len(socket.writes) != 2 {
		t.Errorf("the socket got the writes %q, want two", socket.writes)
	}
	write("4", 2)
	p.release()
	write("5", 4)
	if got := bytes.Join(socket.writes, []byte("|")); string(got) != "1|23|4|5" {
		t.Errorf("the socket got the writes %s, want 1|23|4|5", got)
	}
	p.hold()
	write("6", 4)
	write(string(make([]byte, pipeSize)), 5) // This write fits in the buffer once "6" is flushed.
	write("7", 6)
	write(string(make([]byte, pipeSize+1)), 8)
	write("8", 8)
	socket.broken = errors.New("broken")
	p.release()
	if !socket.closed {
		t.Error("the socket is open after a failed flush, want it closed")
	}
}

// Many goroutines write and hold the pipe at random. No write is lost, reordered or left in the
// buffer.
func TestPipeWithConcurrentWriters(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	socket := &recorder{}
	p := &pipe{Conn: socket}
	var all sync.WaitGroup
	for writer := range 4 {
		all.Go(func() {
			random := rand.New(rand.NewPCG(seed, uint64(writer)))
			for n := byte(0); n < 200; {
				p.hold()
				for range random.IntN(5) {
					if _, err := p.Write(bytes.Repeat([]byte{byte(writer), n}, 1+random.IntN(5000))); err != nil {
						t.Error(err)
					}
					n++
				}
				p.release()
			}
		})
	}
	all.Wait()
	var last [4]byte
	for b := bytes.Join(socket.writes, nil); len(b) > 0; b = b[2:] {
		if next := b[1]; next != last[b[0]] && next != last[b[0]]+1 {
			t.Fatalf("writer %d: write %d follows write %d, want no gap or reordering", b[0], next, last[b[0]])
		}
		last[b[0]] = b[1]
	}
	for writer, n := range last {
		if n < 199 {
			t.Errorf("writer %d: the last write is %d, want 199", writer, n)
		}
	}
}
