package amqp

import (
	"bytes"
	"io"
	"net"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/buffers"
)

// steps is a Slot that reports each call to the test.
type steps chan string

func (s steps) Begin() { s <- "begin" }
func (s steps) End()   { s <- "end" }

func (s steps) want(t *testing.T, steps ...string) {
	t.Helper()
	for i, want := range steps {
		if got := <-s; got != want {
			t.Fatalf("step %d is %s, want %s", i, got, want)
		}
	}
}

// bare wraps a socket so that it is treated as an ordinary stream.
type bare struct{ net.Conn }

func TestReaderHasNoSlotWhileItWaits(t *testing.T) {
	for _, name := range []string{"socket", "other"} {
		t.Run(name, func(t *testing.T) {
			one, other := testsupport.TCPPair(t)
			slot := make(steps)
			r := NewReader(one, 0)
			if name == "other" {
				r = NewReader(bare{one}, 0)
			}
			r.SetSlot(slot)
			type result struct {
				frame Frame
				err   error
			}
			next := make(chan result)
			go func() {
				f, err := r.Next()
				next <- result{f, err}
			}()
			slot.want(t, "end", "begin", "end") // Now the reader waits.
			_, err := other.Write(AppendHeartbeat(nil))
			testsupport.Must(t, err)
			slot.want(t, "begin")
			if got := <-next; got.err != nil || got.frame.Type != FrameHeartbeat {
				t.Fatalf("Next returned %+v, want a heartbeat", got)
			}
		})
	}
}

// The process may be paused while the sink waits for a slot. A delivery that it wrote after that could be stale.
func TestSinkWritesBeforeItWaitsForASlot(t *testing.T) {
	one, other := testsupport.TCPPair(t)
	testsupport.Must(t, other.SetReadDeadline(time.Now().Add(time.Minute)))
	for _, socket := range []net.Conn{one, bare{one}} {
		slot := make(steps)
		wrote := make(chan error)
		go func() {
			_, err := buffers.NewSink(socket, slot).Write([]byte{1})
			wrote <- err
		}()
		slot.want(t, "end")
		if _, err := other.Read(make([]byte, 1)); err != nil {
			t.Fatalf("a sink for a %T waits for a slot, and has written nothing: %v", socket, err)
		}
		slot.want(t, "begin")
		testsupport.Must(t, <-wrote)
	}
}

func TestSinkReleasesSlotWhileWriteBlocks(t *testing.T) {
	one, other := testsupport.TCPPair(t)
	slot := make(steps)
	s := buffers.NewSink(one, slot)
	sent := bytes.Repeat([]byte("0123456789abcdef"), 2<<20) // more than the socket buffers hold
	type result struct {
		n   int
		err error
	}
	wrote := make(chan result)
	go func() {
		n, err := s.Write(sent)
		wrote <- result{n, err}
	}()
	slot.want(t, "end") // Now the sink waits.
	read := make(chan []byte)
	go func() {
		b := make([]byte, len(sent))
		if _, err := io.ReadFull(other, b); err != nil {
			t.Error(err)
		}
		read <- b
	}()
	for last := "end"; ; {
		select {
		case step := <-slot:
			if step == last {
				t.Fatalf("got %s twice in a row, want begin and end to alternate", step)
			}
			last = step
		case got := <-wrote:
			if got.err != nil || got.n != len(sent) || last != "begin" {
				t.Fatalf("Write returned %d, %v after the step '%s'; want all bytes written, after the step 'begin'", got.n, got.err, last)
			}
			if !bytes.Equal(<-read, sent) {
				t.Fatal("the bytes received differ from the bytes written")
			}
			return
		}
	}
}

func TestSinkWriteFailsWhenTheSocketIsClosed(t *testing.T) {
	one, _ := testsupport.TCPPair(t)
	slot := make(steps)
	s := buffers.NewSink(one, slot)
	wrote := make(chan error)
	go func() {
		_, err := s.Write(make([]byte, 32<<20))
		wrote <- err
	}()
	slot.want(t, "end")
	if err := one.Close(); err != nil { // Close must return although the sink has no slot.
		t.Fatal(err)
	}
	slot.want(t, "begin", "end", "begin")
	if err := <-wrote; err == nil {
		t.Fatal("Write succeeded on a closed socket, want an error")
	}
}
