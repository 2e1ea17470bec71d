package messaging

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// oneBody returns the same body for every message, and counts the reads.
type oneBody struct {
	fakes.NamedBodies
	body  []byte
	reads atomic.Int64
}

func (b *oneBody) Content(entry.GroupID, entry.Ref) (entry.Content, error) {
	b.reads.Add(1)
	return entry.Content{Properties: []byte{0, 0}, Body: b.body}, nil
}

// socketBuffer is the size of the socket buffers, which accept data even if the client doesn't read.
const socketBuffer = 32 << 10

// tcpPair returns both ends of a TCP connection with small buffers.
func tcpPair(t *testing.T) (client, socket net.Conn) {
	t.Helper()
	client, socket = testsupport.TCPPair(t)
	testsupport.Must(t, errors.Join(client.(*net.TCPConn).SetReadBuffer(socketBuffer), socket.(*net.TCPConn).SetWriteBuffer(socketBuffer)))
	return client, socket
}

// pipePair returns both ends of a stream that, like TLS, has no file descriptor to write to.
func pipePair(*testing.T) (client, socket net.Conn) { return net.Pipe() }

// socketPair is tcpPair or pipePair.
type socketPair func(*testing.T) (client, socket net.Conn)

// writeLargeMessage writes a message to a new client, and sends the result on the returned channel.
func writeLargeMessage(t *testing.T, s *Service, message *oneBody, connect socketPair, pieceSize int) (client net.Conn, done chan error) {
	t.Helper()
	client, socket := connect(t)
	c := newClient(s, socket)
	s.connections.add(c)
	ch := newChannel(c, 1, 1, pieces{size: pieceSize})
	ch.state.Store(channelOpen)
	q := &topology.Queue{Name: "q"}
	to := &consumer{id: 1, tag: "a", channel: ch, queue: q, channelQueue: &channelQueue{buffer: &groupBuffer{submitter: &c.submitter, id: 1}, channel: ch, queue: q}}
	w := newWriter(t.Context(), c)
	w.bodies = message
	done = make(chan error, 1)
	go func() {
		w.slot.Begin()
		defer w.slot.End()
		err := w.encode(&delivery{to: to, message: 1, ref: entry.Ref{Size: uint32(len(message.body))}})
		if err == nil {
			err = w.flush()
		}
		w.freeBody()
		if most := 256 << 10; cap(w.buffer) > most {
			t.Errorf("the writer's buffer has %d bytes, want at most %d", cap(w.buffer), most)
		}
		done <- err
	}()
	return client, done
}

// pieces is a protocol that writes a body in pieces of the given size, and nothing else.
type pieces struct {
	textPeer
	size int
}

func (pieces) AppendDelivery(dst []byte, _ Delivery) []byte { return dst }

func (p pieces) AppendPiece(dst, rest []byte, limit int) ([]byte, int) {
	n := min(len(rest), p.size, limit)
	return append(dst, rest[:n]...), n
}

// readBody reads a message as a client does.
func readBody(t *testing.T, from net.Conn, size int) []byte {
	t.Helper()
	body := make([]byte, size)
	if _, err := io.ReadFull(from, body); err != nil {
		t.Error(err)
	}
	return body
}

// Regression test: clients that didn't read their large messages used up the memory for bodies.
// Other clients had to wait until the broker disconnected the stalled clients, which took half a
// minute each time the memory filled up.
func TestStalledReaderDoesNotDelayOtherClients(t *testing.T) {
	for name, c := range map[string]struct {
		connect   socketPair
		pieceSize int
	}{
		"pieces of 128 KiB": {tcpPair, 128 << 10},
		"pieces of 4 KiB":   {tcpPair, 4 << 10},
		"not plain TCP":     {pipePair, 128 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestService(nil, nil)
			s.held.bodies.Limit = 1 // room for one body at a time
			body := make([]byte, 16<<20+12345)
			random := rand.NewChaCha8([32]byte{})
			_, _ = random.Read(body)
			message := &oneBody{body: body}
			var deaf []net.Conn
			var written []chan error
			for range 3 {
				client, done := writeLargeMessage(t, s, message, c.connect, c.pieceSize)
				deaf, written = append(deaf, client), append(written, done)
			}
			client, done := writeLargeMessage(t, s, message, c.connect, c.pieceSize)
			if !bytes.Equal(readBody(t, client, len(body)), body) {
				t.Error("the client that reads immediately got the wrong body")
			}
			if err := <-done; err != nil {
				t.Error(err)
			}
			for i, client := range deaf {
				if !bytes.Equal(readBody(t, client, len(body)), body) {
					t.Error("a client that reads late got the wrong body")
				}
				if err := <-written[i]; err != nil {
					t.Error(err)
				}
			}
			if n := s.held.bodies.Used(); n != 0 {
				t.Errorf("%d bytes of large bodies are still reserved, want 0", n)
			}
		})
	}
}

// A heartbeat in the middle of a STOMP frame would become a part of its body.
func TestNoHeartbeatInterruptsAWholeBody(t *testing.T) {
	for whole, want := range map[bool]bool{false: true, true: false} {
		synctest.Test(t, func(t *testing.T) {
			s, out := newTestService(nil, nil), new(bytes.Buffer)
			memory := &s.held.bodies
			memory.Limit = 1
			memory.Add(1)
			c := s.newConnection(Client{Heartbeat: time.Second, WholeBodies: whole}, textPeer{out})
			w := newWriter(t.Context(), c)
			w.bodies = &oneBody{}
			time.AfterFunc(3*time.Second, func() { memory.Add(-1); memory.WakeNext() })
			testsupport.Must(t, w.reloadBody(&unfinished{delivery: &delivery{ref: entry.Ref{Size: largeBody}, to: &consumer{channelQueue: &channelQueue{buffer: &groupBuffer{}}}}}))
			if got := out.Len() > 0; got != want {
				t.Errorf("WholeBodies is %t, and the writer sent %q while it waited for memory", whole, out)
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
	s := newTestService(nil, nil)
	s.held.bodies.Limit = 1
	message, start := &oneBody{body: make([]byte, 1<<20)}, time.Now()
	var reading sync.WaitGroup
	for range 2 {
		client, done := writeLargeMessage(t, s, message, tcpPair, 4<<10)
		reading.Go(func() {
			readBody(t, slowClient{client}, len(message.body))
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

// Regression test: for each client that read nothing, the broker held as much memory as that
// client's largest message needed.
func TestMemoryForUnreadLargeBodiesIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(nil, nil)
		s.held.bodies.Limit = 100_000
		writers, waits := make([]*writer, 3), make([]bool, 3)
		for i := range writers {
			_, socket := net.Pipe()
			defer socket.Close()
			c := newClient(s, socket)
			s.connections.add(c)
			writers[i] = newWriter(t.Context(), c)
			go func() {
				waits[i] = true
				_ = writers[i].reserveBody(200_000, writers[i].client.heartbeat/2)
				_ = writers[i].reserveBody(100_000, writers[i].client.heartbeat/2) // The next body fits into the reservation.
				waits[i] = false
			}()
			synctest.Wait()
		}
		if waits[0] || !waits[1] || !waits[2] {
			t.Errorf("waiting writers = %v, want all but the first", waits)
		}
		writers[0].freeBody()
		synctest.Wait()
		if waits[1] || !waits[2] {
			t.Errorf("after the first body is written, waiting writers = %v, want only the third", waits)
		}
		writers[1].buffer, writers[1].large.timeout = []byte("never read"), bodyTime
		go writers[1].flush()
		<-time.After(bodyTime / 2)
		if n := s.held.bodies.awaited.Load(); n != 1 {
			t.Errorf("before a write has blocked for bodyTime, %d writers are waiting, want 1", n)
		}
		<-time.After(2 * bodyTime)
		synctest.Wait()
		if waits[2] {
			t.Error("the last writer is still waiting, want it to proceed")
		}
	})
}

// Regression test: when hundreds of stalled clients left, all their writers loaded their bodies at once.
func TestAnEndingConnectionLoadsNoBodyWithoutRoom(t *testing.T) {
	for name, end := range map[string]func(*Connection){
		"the client leaves":    (*Connection).NoticeHangup,
		"the broker closes it": func(c *Connection) { c.Fail(amqp.ConnectionForced("stop")) },
		"its socket breaks":    func(c *Connection) { c.Abort(io.EOF) },
	} {
		synctest.Test(t, func(t *testing.T) {
			s, message := newTestService(nil, nil), &oneBody{body: make([]byte, 1<<20)}
			s.held.bodies.Limit = 1
			client, done := writeLargeMessage(t, s, message, pipePair, 4<<10)
			defer client.Close()
			synctest.Wait()
			other := newWriter(t.Context(), newClient(s, io.Discard))
			testsupport.Must(t, other.reserveBody(1<<20, 0)) // This frees the stalled client's body.
			go io.Copy(io.Discard, client)
			synctest.Wait()
			end(s.First())
			if err, reads := <-done, message.reads.Load(); err != errNoRoom || reads != 1 {
				t.Errorf("%s: the writer has loaded the body %d times and returned %v, want once and errNoRoom", name, reads, err)
			}
		})
	}
}

func TestASmallReservationAdmitsNoLargerBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(nil, nil)
		s.held.bodies.Limit = 1 << 20
		first, second := newWriter(t.Context(), newClient(s, io.Discard)), newWriter(t.Context(), newClient(s, io.Discard))
		testsupport.Must(t, errors.Join(first.reserveBody(largeBody, 0), second.reserveBody(12<<20, 0)))
		done := make(chan error)
		go func() { done <- first.reserveBody(12<<20, 0) }()
		synctest.Wait()
		if got := s.held.bodies.Used(); got != 12<<20 {
			t.Errorf("%d bytes are reserved, want only the second writer's", got)
		}
		second.freeBody()
		testsupport.Must(t, <-done)
	})
}
