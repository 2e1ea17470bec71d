package amqp091

import (
	"bytes"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/sockets"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// serveBlocked makes s serve on TCP with publishers blocked by an alarm, and returns the address.
func serveBlocked(t *testing.T, s *Server) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testsupport.Must(t, err)
	s.Block("low on disk")
	go s.Serve(l)
	t.Cleanup(func() { s.Stop(t.Context(), "shutdown") })
	return l.Addr().String()
}

// blockedPublisher connects, and sends the given frames followed by a publish. It returns both ends
// of the connection.
func blockedPublisher(t *testing.T, s *Server, address string, first []byte) (client net.Conn, served *connection) {
	t.Helper()
	client, err := net.Dial("tcp", address)
	testsupport.Must(t, err)
	t.Cleanup(func() { client.Close() })
	client.Write(append(first, line()...))
	wait.For(t, "the publisher to be accepted and blocked", func() bool {
		for _, c := range s.connections.list() {
			if c.socket.RemoteAddr().String() == client.LocalAddr().String() {
				served = c
			}
		}
		return served != nil && served.outbox.blockState() == "blocked" && served.stalls.now() && served.outbox.unread() == 0
	})
	return client, served
}

func TestDisconnectedBlockedPublishersDoNotCountTowardLimits(t *testing.T) {
	t.Parallel()
	g := &confirmingGroup{}
	s := newTestServer(withQueue(t, "q"), g)
	s.connections.limit, s.config.Sockets = 1, sockets.New(2)
	address := serveBlocked(t, s)
	leave := func(first []byte) {
		client, served := blockedPublisher(t, s, address, first)
		client.Close()
		wait.For(t, "the user to have no connection and no channel", func() bool {
			s.usage.mu.Lock()
			defer s.usage.mu.Unlock()
			return base.IsClosed(served.writerDone) && s.use(topology.LimitOf{User: true, Name: "guest"}) == topology.Use{}
		})
	}
	leave(amqp.AppendMethod(openingFrames(), 1, &amqp.ConfirmSelect{}))
	wait.For(t, "a connection with confirms to end during the alarm", func() bool { return s.connections.count() == 0 })
	for range 3 {
		leave(openingFrames())
	}
	wait.For(t, "the oldest connection to be evicted", func() bool { return s.connections.count() == 2 })
	if n := g.count("a line"); n != 0 {
		t.Errorf("%d messages arrived during the alarm, want 0", n)
	}
	s.Block("")
	wait.For(t, "all connections to end", func() bool { return s.connections.count() == 0 })
	if n := g.count("a line"); n != 2 {
		t.Errorf("%d messages arrived, want 2, from the connections that were not evicted", n)
	}
}

// loseHost simulates an unreachable client host: it drops all packets that arrive for a connection.
func loseHost(t *testing.T, c *connection) {
	control(c.socket, func(fd int) {
		dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
		if err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll); err != nil {
			t.Error(err)
		}
	})
}

func TestLapinMayBeSilentWhileItIsBlocked(t *testing.T) {
	t.Parallel()
	s := newTestServer(withQueue(t, "q"), &confirmingGroup{})
	address := serveBlocked(t, s)
	opening := openingFramesOf(amqp.Table{"product": "lapin"}, 1)
	_, living := blockedPublisher(t, s, address, opening)
	for range 2 { // After two rounds, the live client has been silent for longer than its heartbeat timeout.
		_, lost := blockedPublisher(t, s, address, opening)
		loseHost(t, lost)
		wait.For(t, "the client on an unreachable host to be dropped", lost.outbox.hasLeft)
	}
	if living.outbox.hasLeft() {
		t.Error("a live client was dropped, want it kept")
	}
}

func TestHeartbeatsCountWhileAClientIsBlocked(t *testing.T) {
	t.Parallel()
	g := &confirmingGroup{}
	s := newTestServer(withQueue(t, "q"), g)
	address := serveBlocked(t, s)
	sending := func(frames []byte) *connection {
		client, served := blockedPublisher(t, s, address, openingFramesWith(1))
		go func() {
			for range time.Tick(50 * time.Millisecond) {
				if _, err := client.Write(frames); err != nil {
					return
				}
			}
		}()
		return served
	}
	flood := bytes.Repeat(amqp.AppendHeartbeat(nil), 1<<17) // These heartbeats fill the buffers, as publishes would.
	beating, stuck, deaf, lost := sending(amqp.AppendHeartbeat(nil)), sending(flood), sending(flood), sending(flood)
	deaf.outbox.sendFrames(flood)
	wait.For(t, "the buffer to fill", func() bool { return inspect(lost.socket).unread >= mayBeFull })
	loseHost(t, lost)
	wait.For(t, "the client on an unreachable host to be dropped", lost.outbox.hasLeft)
	wait.For(t, "a silent client to be dropped", sending(nil).outbox.hasLeft)
	for name, c := range map[string]*connection{"sends heartbeats": beating, "can't send": stuck, "can't send and doesn't read": deaf} {
		if c.outbox.hasLeft() || c.state.Load() != connRunning {
			t.Errorf("a live client that %s was dropped, want it kept", name)
		}
	}
	s.Block("")
	wait.For(t, "the dropped connections to end, and all 5 messages to arrive", func() bool {
		return s.connections.count() == 3 && g.count("a line") == 5
	})
}
