package amqp091server

import (
	"bytes"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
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
	s.Service.Block("low on disk")
	go s.Serve(l, s)
	t.Cleanup(func() { s.Stop(t.Context(), "shutdown") })
	return l.Addr().String()
}

// blockedPublisher connects, and sends the given frames followed by a publish. It returns both ends
// of the connection.
func blockedPublisher(t *testing.T, s *Server, address string, first []byte) (client net.Conn, c served) {
	t.Helper()
	client, err := net.Dial("tcp", address)
	testsupport.Must(t, err)
	t.Cleanup(func() { client.Close() })
	client.Write(append(first, line()...))
	wait.For(t, "the publisher to be accepted and blocked", func() bool {
		c = open(s)[client.LocalAddr().String()]
		return c.Connection != nil && c.BlockState() == messaging.Blocked && c.Stalled()
	})
	// Wait until the answers are written.
	for r := amqp.NewReader(client, 0); ; {
		f, err := r.Next()
		testsupport.Must(t, err)
		if id, _, _ := amqp.CutMethod(f.Payload); f.Type == amqp.FrameMethod && id == amqp.IDChannelOpenOk {
			return client, c
		}
	}
}

func TestDisconnectedBlockedPublishersDoNotCountTowardLimits(t *testing.T) {
	t.Parallel()
	g := &fakes.ConfirmingGroup{}
	state := fakes.WithQueue(t, "q")
	limit := topology.AppendPutLimit(nil, topology.LimitOf{User: true, Name: "guest"}, topology.MaxChannels, 100)
	testsupport.Must(t, state.Apply(2, topology.AppendSubmission(topology.AppendBatch(nil, 0), 1, 2, limit), new(topology.Effects)))
	s := newLimitedServer(state, g, 1, sockets.New(2))
	count := func() int { n, _ := s.Service.Connections(); return n }
	address := serveBlocked(t, s)
	leave := func(first []byte) {
		client, c := blockedPublisher(t, s, address, first)
		if uses := s.Service.LimitedUses(); len(uses) != 1 {
			t.Fatalf("the counts are %v, want those of the user", uses)
		}
		client.Close()
		wait.For(t, "the user to have no connection and no channel", func() bool {
			return c.State() != messaging.Running && len(s.Service.LimitedUses()) == 0
		})
	}
	leave(amqp.AppendMethod(fakes.OpeningFrames(), 1, &amqp.ConfirmSelect{}))
	wait.For(t, "a connection with confirms to end during the alarm", func() bool { return count() == 0 })
	for range 3 {
		leave(fakes.OpeningFrames())
	}
	wait.For(t, "the oldest connection to be evicted", func() bool { return count() == 2 })
	if n := g.Count("a line"); n != 0 {
		t.Errorf("%d messages arrived during the alarm, want 0", n)
	}
	s.Service.Block("")
	wait.For(t, "all connections to end", func() bool { return count() == 0 })
	if n := g.Count("a line"); n != 2 {
		t.Errorf("%d messages arrived, want 2, from the connections that were not evicted", n)
	}
}

// loseHost simulates an unreachable client host: it drops all packets that arrive for a connection.
// It demands a higher TTL than the client sends. A socket filter would need root on recent kernels.
func loseHost(t *testing.T, c served) {
	control(t, c, func(fd int) error { return unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MINTTL, 255) })
}

// control calls f with the file descriptor of a connection.
func control(t *testing.T, c served, f func(fd int) error) {
	raw, err := c.socket.(*net.TCPConn).SyscallConn()
	testsupport.Must(t, err)
	testsupport.Must(t, raw.Control(func(fd uintptr) { err = f(int(fd)) }))
	testsupport.Must(t, err)
}

func TestLapinMayBeSilentWhileItIsBlocked(t *testing.T) {
	t.Parallel()
	s := newTestServer(fakes.WithQueue(t, "q"), &fakes.ConfirmingGroup{})
	address := serveBlocked(t, s)
	opening := fakes.OpeningFramesOf(amqp.Table{"product": "lapin"}, 1)
	_, living := blockedPublisher(t, s, address, opening)
	for range 2 { // After two rounds, the live client has been silent for longer than its heartbeat timeout.
		_, lost := blockedPublisher(t, s, address, opening)
		loseHost(t, lost)
		wait.For(t, "the client on an unreachable host to be dropped", lost.HasLeft)
	}
	if living.HasLeft() {
		t.Error("a live client was dropped, want it kept")
	}
}

func TestHeartbeatsCountWhileAClientIsBlocked(t *testing.T) {
	t.Parallel()
	g := &fakes.ConfirmingGroup{}
	s := newTestServer(fakes.WithQueue(t, "q"), g)
	address := serveBlocked(t, s)
	sending := func(frames []byte) served {
		client, c := blockedPublisher(t, s, address, fakes.OpeningFramesWith(1))
		go func() {
			for range time.Tick(50 * time.Millisecond) {
				if _, err := client.Write(frames); err != nil {
					return
				}
			}
		}()
		return c
	}
	flood := bytes.Repeat(amqp.AppendHeartbeat(nil), 1<<17) // These heartbeats fill the buffers, as publishes would.
	beating, stuck, deaf, lost := sending(amqp.AppendHeartbeat(nil)), sending(flood), sending(flood), sending(flood)
	deaf.Send(func(dst []byte) []byte { return append(dst, flood...) })
	wait.For(t, "the buffer to fill", func() bool {
		var unread uint32
		control(t, lost, func(fd int) (err error) { unread, err = unix.IoctlGetUint32(fd, unix.SIOCINQ); return err })
		return unread >= 8<<10
	})
	loseHost(t, lost)
	wait.For(t, "the client on an unreachable host to be dropped", lost.HasLeft)
	wait.For(t, "a silent client to be dropped", sending(nil).HasLeft)
	for name, c := range map[string]served{"sends heartbeats": beating, "can't send": stuck, "can't send and doesn't read": deaf} {
		if c.HasLeft() || c.State() != messaging.Running {
			t.Errorf("a live client that %s was dropped, want it kept", name)
		}
	}
	s.Service.Block("")
	wait.For(t, "the dropped connections to end, and all 5 messages to arrive", func() bool {
		n, _ := s.Service.Connections()
		return n == 3 && g.Count("a line") == 5
	})
}
