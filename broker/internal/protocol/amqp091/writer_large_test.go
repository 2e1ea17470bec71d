package amqp091

import (
	"bytes"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// oneBody returns the same body for every message, and counts the reads.
type oneBody struct {
	namedBodies
	body  []byte
	reads atomic.Int64
}

func (b *oneBody) Content(entry.GroupID, entry.Ref) (entry.Content, error) {
	b.reads.Add(1)
	return entry.Content{Properties: []byte{0, 0}, Body: b.body}, nil
}

// buffers is the size of the socket buffers, which accept data even if the client doesn't read.
const buffers = 32 << 10

// tcpPair returns both ends of a TCP connection with small buffers.
func tcpPair(t *testing.T) (client, socket net.Conn) {
	t.Helper()
	client, socket = testsupport.TCPPair(t)
	testsupport.Must(t, errors.Join(client.(*net.TCPConn).SetReadBuffer(buffers), socket.(*net.TCPConn).SetWriteBuffer(buffers)))
	return client, socket
}

// pipePair returns both ends of a stream that, like TLS, has no file descriptor to write to.
func pipePair(*testing.T) (client, socket net.Conn) { return net.Pipe() }

// socketPair is tcpPair or pipePair.
type socketPair func(*testing.T) (client, socket net.Conn)

// writeLargeMessage writes a message to a new client, and sends the result on the returned channel.
func writeLargeMessage(t *testing.T, s *Server, message *oneBody, connect socketPair, frameMax uint32) (client net.Conn, done chan error) {
	t.Helper()
	client, socket := connect(t)
	c := &connection{server: s, socket: socket, id: generatedName(""), log: slog.New(slog.DiscardHandler), frameMax: frameMax}
	c.state.Store(connRunning)
	c.outbox.init()
	s.connections.add(c)
	ch := &channel{conn: c, number: 1, id: 1}
	ch.state.Store(channelOpen)
	to := &consumer{id: 1, tag: "a", channel: ch, queue: &topology.Queue{Name: "q"}, channelQueue: &channelQueue{buffer: &groupBuffer{conn: c, id: 1}, channel: ch}}
	w := newWriter(t.Context(), c)
	w.bodies, w.tally = message, new(tally)
	done = make(chan error, 1)
	go func() {
		w.slot.Begin()
		defer w.slot.End()
		err := w.encode(&delivery{to: to, message: 1, ref: entry.Ref{Size: uint32(len(message.body))}})
		if err == nil {
			err = w.flush()
		}
		w.freeBody()
		if cap(w.buffer) > maxPooledWrite {
			t.Errorf("the writer's buffer has %d bytes, want at most %d", cap(w.buffer), maxPooledWrite)
		}
		done <- err
	}()
	return client, done
}

// readBody reads a message as a client does.
func readBody(t *testing.T, from net.Conn) (body []byte) {
	t.Helper()
	size := uint64(1)
	for r := amqp.NewReader(from, 0); uint64(len(body)) < size; {
		f, err := r.Next()
		if err != nil {
			t.Error(err)
			return nil
		}
		switch f.Type {
		case amqp.FrameHeader:
			if _, size, _, err = amqp.ParseHeader(f.Payload); err != nil {
				t.Error(err)
				return nil
			}
		case amqp.FrameBody:
			body = append(body, f.Payload...)
		}
	}
	return body
}

// Regression test: clients that didn't read their large messages used up the memory for bodies.
// Other clients had to wait until the broker disconnected the stalled clients, which took half a
// minute each time the memory filled up.
func TestStalledReaderDoesNotDelayOtherClients(t *testing.T) {
	for name, c := range map[string]struct {
		connect  socketPair
		frameMax uint32
	}{
		"frames of 128 KiB": {tcpPair, 128 << 10},
		"frames of 4 KiB":   {tcpPair, 4 << 10},
		"frames of 8 MiB":   {tcpPair, 8 << 20},
		"not plain TCP":     {pipePair, 128 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestServer(nil, nil)
			s.held.bodies.maxBytes = 1 // room for one body at a time
			body := make([]byte, 16<<20+12345)
			random := rand.NewChaCha8([32]byte{})
			_, _ = random.Read(body)
			message := &oneBody{body: body}
			var deaf []net.Conn
			var written []chan error
			for range 3 {
				client, done := writeLargeMessage(t, s, message, c.connect, c.frameMax)
				deaf, written = append(deaf, client), append(written, done)
			}
			client, done := writeLargeMessage(t, s, message, c.connect, c.frameMax)
			if !bytes.Equal(readBody(t, client), body) {
				t.Error("the client that reads immediately got the wrong body")
			}
			if err := <-done; err != nil {
				t.Error(err)
			}
			for i, client := range deaf {
				if !bytes.Equal(readBody(t, client), body) {
					t.Error("a client that reads late got the wrong body")
				}
				if err := <-written[i]; err != nil {
					t.Error(err)
				}
			}
			if n := s.held.bodies.bytes.Load(); n != 0 {
				t.Errorf("%d bytes of large bodies are still reserved, want 0", n)
			}
		})
	}
}

// slowClient reads 500 kB a second.
type slowClient struct{ net.Conn }

func (c slowClient) Read(b []byte) (int, error) {
	<-time.After(8 * time.Millisecond)
	return c.Conn.Read(b[:min(len(b), 4000)])
}

// A body that is freed during a write has to be loaded again.
func TestSlowClientsCauseFewBodyReloads(t *testing.T) {
	s := newTestServer(nil, nil)
	s.held.bodies.maxBytes = 1
	message, start := &oneBody{body: make([]byte, 1<<20)}, time.Now()
	var reading sync.WaitGroup
	for range 2 {
		client, done := writeLargeMessage(t, s, message, tcpPair, 4<<10)
		reading.Go(func() {
			readBody(t, slowClient{client})
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}
	reading.Wait()
	took := time.Since(start)
	if reads := message.reads.Load(); reads > 10+int64(took/maxBodyTime) {
		t.Errorf("the body was loaded %d times in %v, want at most 10 plus one per maxBodyTime", reads, took)
	}
}
