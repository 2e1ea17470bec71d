package amqp091

import (
	"bytes"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/group/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/group/raftgroup"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// confirmingGroup confirms each submission at once and records its ops.
type confirmingGroup struct {
	Group
	mu  sync.Mutex
	ops [][]byte
}

func (g *confirmingGroup) Submit(s *gateway.Submission) {
	g.mu.Lock()
	g.ops = append(g.ops, slices.Clone(s.Ops))
	g.mu.Unlock()
	s.Done(raftgroup.Outcome{})
}

func (*confirmingGroup) CloseChannel(_ queue.ChannelID, done func()) { done() }

// count returns how often text occurs in the submitted ops.
func (g *confirmingGroup) count(text string) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return bytes.Count(bytes.Join(g.ops, nil), []byte(text))
}

// newHoldingServer returns a server with the given limit on the memory for unfinished messages and
// transactions. All of that memory must be released by the end of the test.
func newHoldingServer(t *testing.T, most int64) (*Server, *confirmingGroup) {
	g := &confirmingGroup{}
	s := newTestServer(withQueue(t, "q"), g)
	s.held.limit, s.held.contents.maxBytes = most, most/2
	return s, g
}

// expectNothingHeld ends the clients' connections and checks that no memory is still counted.
func expectNothingHeld(t *testing.T, s *Server, clients ...*pipedClient) {
	t.Helper()
	for _, c := range clients {
		c.Close()
		<-c.served
	}
	if n := s.routes.Load(); n != 0 {
		t.Errorf("%d bytes of routes are still counted, want 0", n)
	}
	if n, contents := s.held.bytes.Load(), s.held.contents.bytes.Load(); n != 0 || contents != 0 {
		t.Errorf("%d bytes are counted as held, %d as large contents; want 0 and 0", n, contents)
	}
}

// publishOn returns the method and header frames of a publish.
func publishOn(channel uint16, size uint64, headers amqp.Table) []byte {
	p := amqp.Properties{Headers: headers}
	b := amqp.AppendMethod(nil, channel, &amqp.BasicPublish{RoutingKey: "q"})
	return amqp.AppendHeader(b, channel, size, p.Append(nil))
}

// closedWith returns the code of the connection.close that the client receives, or 0 if there is
// none.
func (c *pipedClient) closedWith() (code uint16) {
	for m := range c.methods {
		if e, closed := m.(*amqp.ConnectionClose); closed {
			return e.ReplyCode
		}
	}
	return 0
}

func TestConnectionHoldingMostMemoryIsClosed(t *testing.T) {
	for name, hold := range map[string]func(c *pipedClient, channel uint16) []byte{
		"headers without a body": func(_ *pipedClient, channel uint16) []byte {
			return publishOn(channel, 10, amqp.Table{"x": strings.Repeat("x", 50_000)})
		},
		"unfinished bodies": func(_ *pipedClient, channel uint16) []byte {
			return amqp.AppendFrame(publishOn(channel, 60_000, nil), amqp.FrameBody, channel, make([]byte, 50_000))
		},
		"an uncommitted transaction": func(_ *pipedClient, channel uint16) []byte {
			b := amqp.AppendMethod(nil, channel, &amqp.TxSelect{})
			return amqp.AppendFrame(append(b, publishOn(channel, 50_000, nil)...), amqp.FrameBody, channel, make([]byte, 50_000))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, g := newHoldingServer(t, 200_000)
				other, c := pipeClient(t, s, 0), pipeClient(t, s, 0)
				other.write(t, hold(other, 1))
				for channel := uint16(2); channel < 6; channel++ {
					c.write(t, amqp.AppendMethod(nil, channel, &amqp.ChannelOpen{}))
					c.write(t, hold(c, channel))
				}
				if code := c.closedWith(); code != 506 {
					t.Errorf("the connection that holds the most memory was closed with code %d, want 506", code)
				}
				if list := s.connections.list(); len(list) != 2 || list[0].state.Load()+list[1].state.Load() != connClosing {
					t.Error("the other connection was closed too, want it running")
				}
				expectNothingHeld(t, s, c, other)
				if len(g.ops) > 0 {
					t.Errorf("the group received %d submissions of unfinished messages, want none", len(g.ops))
				}
			})
		})
	}
}

// partOf returns the frames of an unfinished publish. The argument "part" is the number of body
// bytes that the frames include.
func partOf(channel uint16, size uint64, part int) []byte {
	return amqp.AppendFrame(publishOn(channel, size, nil), amqp.FrameBody, channel, make([]byte, part))
}

// running returns how many connections the server has not closed.
func running(s *Server) (n int) {
	for _, c := range s.connections.list() {
		if c.state.Load() == connRunning {
			n++
		}
	}
	return n
}

// Regression test: the broker closed the connection of a well-behaved publisher of a large message
// when many other clients each held a little memory.
func TestLargeMessageWithReservationIsAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, g := newHoldingServer(t, 200_000)
		var clients []*pipedClient
		for range 18 {
			c := pipeClient(t, s, 0)
			c.write(t, partOf(1, 20_000, 10_000))
			clients = append(clients, c)
		}
		honest := pipeClient(t, s, 0)
		honest.write(t, partOf(1, 100_000, 50_000))
		honest.write(t, amqp.AppendFrame(nil, amqp.FrameBody, 1, bytes.Repeat([]byte{'x'}, 50_000)))
		synctest.Wait()
		if len(g.ops) != 1 {
			t.Error("the large message has not arrived")
		}
		if n := running(s); n < 8 || n > 11 { // The large message leaves 100,000 bytes for the other clients, which each hold just over 10,000.
			t.Errorf("%d connections are running, want 8 to 11", n)
		}
		expectNothingHeld(t, s, append(clients, honest)...)
	})
}

func TestClientStalledMidMessageIsClosedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newHoldingServer(t, 200_000)
		quiet, slow, transaction := pipeClient(t, s, 0), pipeClient(t, s, 0), pipeClient(t, s, 0)
		quiet.write(t, partOf(1, 60_000, 40_000))
		slow.write(t, partOf(1, 60_000, 40_000))
		transaction.write(t, amqp.AppendMethod(nil, 1, &amqp.TxSelect{}))
		transaction.write(t, partOf(1, 60_000, 60_000))
		<-time.After(quietTime)
		slow.write(t, amqp.AppendFrame(nil, amqp.FrameBody, 1, make([]byte, 10)))
		transaction.write(t, partOf(1, 60_000, 60_000))
		synctest.Wait()
		if n := running(s); n != 2 {
			t.Errorf("%d connections are running, want 2", n)
		}
		if code := quiet.closedWith(); code != 506 {
			t.Errorf("the quiet client was closed with code %d, want 506", code)
		}
		expectNothingHeld(t, s, quiet, slow, transaction)
	})
}

// When many clients send large messages, they take turns.
func TestLargeMessagesWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, g := newHoldingServer(t, 200_000)
		first, second := pipeClient(t, s, 0), pipeClient(t, s, 0)
		const size = 100_000
		begin := amqp.AppendFrame(publishOn(1, size, nil), amqp.FrameBody, 1, bytes.Repeat([]byte{'x'}, size/2))
		rest := amqp.AppendFrame(nil, amqp.FrameBody, 1, bytes.Repeat([]byte{'x'}, size/2))
		first.write(t, begin)
		synctest.Wait()
		sent := 0
		go func() {
			for range 3 {
				second.Write(begin)
				second.Write(rest)
				sent++
			}
		}()
		<-time.After(quietTime / 2)
		if sent > 0 || len(g.ops) > 0 {
			t.Errorf("the server read %d messages although it had no memory for them, want 0", sent)
		}
		first.write(t, rest)
		synctest.Wait()
		if sent != 3 || len(g.ops) != 4 {
			t.Errorf("the second client sent %d messages and the group received %d in total, want 3 and 4", sent, len(g.ops))
		}

		// A client that stops sending is closed, so that the others can proceed.
		first.write(t, begin)
		synctest.Wait()
		go func() { second.Write(begin); second.Write(rest) }()
		start := time.Now()
		if code := first.closedWith(); code != 506 {
			t.Errorf("the quiet client was closed with code %d, want 506", code)
		}
		if after := time.Since(start); after < quietTime || after > quietTime+3*watchInterval {
			t.Errorf("the quiet client was closed after %v, want just over %v", after, quietTime)
		}
		synctest.Wait()
		if len(g.ops) != 5 {
			t.Error("the waiting client's message did not arrive")
		}
		expectNothingHeld(t, s, first, second)
	})
}

// Regression test: for each client that read nothing, the broker held as much memory as that
// client's largest message needed.
func TestMemoryForUnreadLargeBodiesIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newHoldingServer(t, 200_000)
		s.held.bodies.maxBytes = 100_000
		writers, waits := make([]*writer, 3), make([]bool, 3)
		for i := range writers {
			_, socket := net.Pipe()
			defer socket.Close()
			c := &connection{server: s, socket: socket, id: generatedName(""), name: string(rune('a' + i)), reader: amqp.NewReader(socket, 0)}
			c.outbox.init()
			s.connections.add(c)
			writers[i] = newWriter(t.Context(), c)
			go func() {
				waits[i] = true
				_ = writers[i].reserveBody(100_000)
				_ = writers[i].reserveBody(200_000) // A writer that already holds a body doesn't wait.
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

// slowGroup passes its submissions to the test.
type slowGroup struct {
	confirmingGroup
	submitted chan *gateway.Submission
}

func (g *slowGroup) Submit(s *gateway.Submission) { g.submitted <- s }

func TestHugeMessagesKeepReservationUntilCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &slowGroup{submitted: make(chan *gateway.Submission, 3)}
		s := newTestServer(withQueue(t, "q"), g)
		s.held.contents.maxBytes = hugeContent
		publish := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"})
		publish = amqp.AppendContent(publish, 1, 131072, []byte{0, 0}, make([]byte, hugeContent))
		var clients []*pipedClient
		for range cap(g.submitted) {
			c := pipeClient(t, s, 0)
			clients = append(clients, c)
			go c.Write(publish)
			synctest.Wait()
		}
		for range clients {
			if n := len(g.submitted); n != 1 {
				t.Errorf("%d messages wait for their commit, want 1", n)
			}
			(<-g.submitted).Done(raftgroup.Outcome{})
			synctest.Wait()
		}
		expectNothingHeld(t, s, clients...)
	})
}
