package messaging_test

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// newHoldingServer returns a server with the given limit on the memory for unfinished messages and
// transactions. All of that memory must be released by the end of the test.
func newHoldingServer(t *testing.T, most int64) (server, *fakes.ConfirmingGroup) {
	g := &fakes.ConfirmingGroup{}
	s := newTestServer(fakes.WithQueue(t, "q"), g)
	s.LimitHeld(most, most/2)
	return s, g
}

// expectNothingHeld ends the clients' connections and checks that no memory is still counted.
func expectNothingHeld(t *testing.T, s server, clients ...*fakes.PipedClient) {
	t.Helper()
	for _, c := range clients {
		c.Close()
		<-c.Served
	}
	routes, n, contents := s.Held()
	if routes != 0 {
		t.Errorf("%d bytes of routes are still counted, want 0", routes)
	}
	if n != 0 || contents != 0 {
		t.Errorf("%d bytes are counted as held, %d as large contents; want 0 and 0", n, contents)
	}
	if n := s.InputBuffers(); n != 0 {
		t.Errorf("%d buffers of input are still counted, want 0", n)
	}
	if n := s.Crowd(); n != 0 {
		t.Errorf("%d channels and consumers are still counted, want 0", n)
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
func closedWith(c *fakes.PipedClient) (code uint16) {
	for m := range c.Methods {
		if e, closed := m.(*amqp.ConnectionClose); closed {
			return e.ReplyCode
		}
	}
	return 0
}

func TestConnectionHoldingMostMemoryIsClosed(t *testing.T) {
	for name, hold := range map[string]func(c *fakes.PipedClient, channel uint16) []byte{
		"headers without a body": func(_ *fakes.PipedClient, channel uint16) []byte {
			return publishOn(channel, 10, amqp.Table{"x": strings.Repeat("x", 50_000)})
		},
		"unfinished bodies": func(_ *fakes.PipedClient, channel uint16) []byte {
			return amqp.AppendFrame(publishOn(channel, 60_000, nil), amqp.FrameBody, channel, make([]byte, 50_000))
		},
		"an uncommitted transaction": func(_ *fakes.PipedClient, channel uint16) []byte {
			b := amqp.AppendMethod(nil, channel, &amqp.TxSelect{})
			return amqp.AppendFrame(append(b, publishOn(channel, 50_000, nil)...), amqp.FrameBody, channel, make([]byte, 50_000))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, g := newHoldingServer(t, 200_000)
				other, c := fakes.PipeClient(t, s, 0), fakes.PipeClient(t, s, 0)
				other.Send(t, hold(other, 1))
				for channel := uint16(2); channel < 6; channel++ {
					c.Send(t, amqp.AppendMethod(nil, channel, &amqp.ChannelOpen{}))
					c.Send(t, hold(c, channel))
				}
				if code := closedWith(c); code != 506 {
					t.Errorf("the connection that holds the most memory was closed with code %d, want 506", code)
				}
				if len(s.ListConnections()) != 2 || running(s) != 1 {
					t.Error("the other connection was closed too, want it running")
				}
				expectNothingHeld(t, s, c, other)
				if len(g.Ops()) > 0 {
					t.Errorf("the group received %d submissions of unfinished messages, want none", len(g.Ops()))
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

// running returns how many connections the service has not closed.
func running(s server) (n int) {
	for _, c := range s.ListConnections() {
		if c.State == "running" {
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
		var clients []*fakes.PipedClient
		for range 18 {
			c := fakes.PipeClient(t, s, 0)
			c.Send(t, partOf(1, 20_000, 10_000))
			clients = append(clients, c)
		}
		honest := fakes.PipeClient(t, s, 0)
		honest.Send(t, partOf(1, 100_000, 50_000))
		honest.Send(t, amqp.AppendFrame(nil, amqp.FrameBody, 1, bytes.Repeat([]byte{'x'}, 50_000)))
		synctest.Wait()
		if len(g.Ops()) != 1 {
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
		quiet, slow, transaction := fakes.PipeClient(t, s, 0), fakes.PipeClient(t, s, 0), fakes.PipeClient(t, s, 0)
		quiet.Send(t, partOf(1, 60_000, 40_000))
		slow.Send(t, partOf(1, 60_000, 40_000))
		transaction.Send(t, amqp.AppendMethod(nil, 1, &amqp.TxSelect{}))
		transaction.Send(t, partOf(1, 60_000, 60_000))
		<-time.After(messaging.QuietTime)
		slow.Send(t, amqp.AppendFrame(nil, amqp.FrameBody, 1, make([]byte, 10)))
		transaction.Send(t, partOf(1, 60_000, 60_000))
		synctest.Wait()
		if n := running(s); n != 2 {
			t.Errorf("%d connections are running, want 2", n)
		}
		if code := closedWith(quiet); code != 506 {
			t.Errorf("the quiet client was closed with code %d, want 506", code)
		}
		expectNothingHeld(t, s, quiet, slow, transaction)
	})
}

// When many clients send large messages, they take turns.
func TestLargeMessagesWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, g := newHoldingServer(t, 200_000)
		first, second := fakes.PipeClient(t, s, 0), fakes.PipeClient(t, s, 0)
		const size = 100_000
		begin := amqp.AppendFrame(publishOn(1, size, nil), amqp.FrameBody, 1, bytes.Repeat([]byte{'x'}, size/2))
		rest := amqp.AppendFrame(nil, amqp.FrameBody, 1, bytes.Repeat([]byte{'x'}, size/2))
		first.Send(t, begin)
		synctest.Wait()
		sent := 0
		go func() {
			for range 3 {
				second.Write(begin)
				second.Write(rest)
				sent++
			}
		}()
		<-time.After(messaging.QuietTime / 2)
		if sent > 0 || len(g.Ops()) > 0 {
			t.Errorf("the service read %d messages although it had no memory for them, want 0", sent)
		}
		first.Send(t, rest)
		synctest.Wait()
		if sent != 3 || len(g.Ops()) != 4 {
			t.Errorf("the second client sent %d messages and the group received %d in total, want 3 and 4", sent, len(g.Ops()))
		}

		// A client that stops sending is closed, so that the others can proceed.
		first.Send(t, begin)
		synctest.Wait()
		go func() { second.Write(begin); second.Write(rest) }()
		start := time.Now()
		if code := closedWith(first); code != 506 {
			t.Errorf("the quiet client was closed with code %d, want 506", code)
		}
		if after := time.Since(start); after < messaging.QuietTime || after > messaging.QuietTime+3*messaging.WatchInterval {
			t.Errorf("the quiet client was closed after %v, want just over %v", after, messaging.QuietTime)
		}
		synctest.Wait()
		if len(g.Ops()) != 5 {
			t.Error("the waiting client's message did not arrive")
		}
		expectNothingHeld(t, s, first, second)
	})
}

// slowGroup passes its submissions to the test.
type slowGroup struct {
	fakes.ConfirmingGroup
	submitted chan *gateway.Submission
}

func (g *slowGroup) Submit(s *gateway.Submission) { g.submitted <- s }

func TestHugeMessagesKeepReservationUntilCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &slowGroup{submitted: make(chan *gateway.Submission, 3)}
		s := newTestServer(fakes.WithQueue(t, "q"), g)
		s.LimitHeld(256<<20, messaging.HugeContent)
		publish := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"})
		publish = amqp.AppendContent(publish, 1, 131072, []byte{0, 0}, make([]byte, messaging.HugeContent))
		var clients []*fakes.PipedClient
		for range cap(g.submitted) {
			c := fakes.PipeClient(t, s, 0)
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
