package messaging_test

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/amqp091server"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// server is a service behind an AMQP 0-9-1 server.
type server struct {
	*messaging.Service
	*amqp091server.Server
}

func newTestServer(state *topology.State, g messaging.Group) server {
	service := messaging.NewTestService(state, g)
	return server{service, amqp091server.New(transport.New(service, nil, slog.New(slog.DiscardHandler)), amqp091server.Config{
		ChannelMax: 2047, FrameMax: 131072, Heartbeat: time.Minute,
		Settings: transport.Settings{Authenticate: fakes.AnyLogin}, ClientAddresses: fakes.NoAddresses,
	})}
}

// Regression test: a large message that was published without confirms was dropped at the publish
// timeout, while the small messages before and after it kept waiting for a leader.
func TestOnlyPublishesWithConfirmsTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &slowGroup{submitted: make(chan *gateway.Submission, 1)}
		s := newTestServer(fakes.WithQueue(t, "q"), g)
		c := fakes.PipeClient(t, s, 0)
		for _, confirms := range []bool{false, true} {
			if confirms {
				c.Send(t, amqp.AppendMethod(nil, 1, &amqp.ConfirmSelect{}))
			}
			for _, size := range []uint64{10, 2 * amqp091server.MinFrameMax, messaging.OwnSubmissionBytes} {
				c.Send(t, amqp.AppendBody(publishOn(1, size, nil), 1, amqp091server.MinFrameMax, make([]byte, size)))
				got := <-g.submitted
				if got.NoTimeout == confirms {
					t.Errorf("%d bytes, confirms %t: NoTimeout is %t, want %t", size, confirms, got.NoTimeout, !confirms)
				}
				got.Done(raftgroup.Outcome{})
			}
		}
		expectNothingHeld(t, s, c)
	})
}

func TestLargeTransactionIsCommittedInParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, g := newHoldingServer(t, 1<<30)
		c := fakes.PipeClient(t, s, 0)
		c.Send(t, amqp.AppendMethod(nil, 1, &amqp.TxSelect{}))
		const size = 100_000
		for range 5 * messaging.TxEntryBytes / 2 / size {
			b := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"})
			c.Send(t, amqp.AppendContent(b, 1, 131072, []byte{0, 0}, make([]byte, size)))
		}
		synctest.Wait()
		if len(g.Ops()) > 0 {
			t.Error("the group received submissions before the commit, want none")
		}
		c.Send(t, amqp.AppendMethod(nil, 1, &amqp.TxCommit{}))
		for m := range c.Methods {
			if _, ok := m.(*amqp.TxCommitOk); ok {
				break
			}
		}
		if len(g.Ops()) != 3 {
			t.Errorf("got %d submissions, want 3", len(g.Ops()))
		}
		for _, ops := range g.Ops() {
			if len(ops) > messaging.TxEntryBytes+2*size {
				t.Errorf("a submission has %d bytes, want at most %d", len(ops), messaging.TxEntryBytes+2*size)
			}
		}
		expectNothingHeld(t, s, c)
	})
}

// closingGroup counts closed channels.
type closingGroup struct {
	fakes.ConfirmingGroup
	closed int
}

func (g *closingGroup) EndChannel(_ queue.ChannelID, _ gateway.Failed, _ bool, done func()) {
	g.closed++
	done()
}

func line() []byte {
	b := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"})
	return amqp.AppendContent(b, 1, 4096, []byte{0, 0}, []byte("a line"))
}

// Regression test: a client that disconnected during an alarm kept its unacked messages until the
// alarm ended.
func TestDisconnectDuringAlarmReleasesChannels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &closingGroup{}
		s := newTestServer(fakes.WithQueue(t, "q"), g)
		c := fakes.PipeClient(t, s, 0)
		c.Send(t, line())
		synctest.Wait()
		s.Block("low on memory")
		left := s.First()
		left.UseGroup(1)
		go func() {
			c.Write(line())
			c.Close()
		}()
		synctest.Wait()
		if g.closed > 0 {
			t.Fatal("the channel was closed before the server noticed that the client had left")
		}
		left.NoticeHangup() // Report the disconnect by hand, because the protocol can't detect it on a pipe.
		synctest.Wait()
		if g.closed != 1 || g.Count("a line") != 1 {
			t.Errorf("during the alarm, %d channels were closed and %d messages arrived, want 1 and 1", g.closed, g.Count("a line"))
		}
		<-time.After(time.Minute)
		s.Block("")
		<-c.Served
		expectNothingHeld(t, s)
		if n := g.Count("a line"); n != 2 {
			t.Errorf("%d messages arrived, want 2, including the one sent just before the client left", n)
		}
	})
}
