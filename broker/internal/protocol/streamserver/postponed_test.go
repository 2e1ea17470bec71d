package streamserver

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// electingGroup has a majority, but never gets a leader.
type electingGroup struct{ fakes.ConfirmingGroup }

func (*electingGroup) Known() (leader string, term uint64) { return "", 0 }

// openWithoutLeader returns a client of a server whose stream s has no leader.
func openWithoutLeader(t *testing.T) *streamtest.Client {
	state := fakes.WithQueue(t, "s")
	state.Queue("/", "s").Type = "stream"
	service := messaging.New(&fakes.Backend{Topology: state}, messaging.Config{
		Replicas: 1, Slots: 1, Cluster: fakes.Standalone{},
		Group:  func(entry.GroupID) messaging.Group { return new(electingGroup) },
		Bodies: func(context.Context, *slots.Slot) messaging.Bodies { return fakes.NamedBodies{} },
		Unique: func(n uint64) uint64 { return n },
	})
	s := &Server{
		Settings:   transport.Settings{Authenticate: fakes.AnyLogin, Mechanisms: []string{"PLAIN"}},
		Transport:  transport.New(service, nil, slog.New(slog.DiscardHandler)),
		Counts:     new(Counts),
		Advertised: func(string) map[string]string { return nil },
	}
	near, far := net.Pipe()
	t.Cleanup(func() { near.Close() })
	go s.ServeConn(t.Context(), far)
	c := &streamtest.Client{T: t, Socket: near}
	c.Login("PLAIN", streamtest.Plain("guest", "guest"), 0).Call(proto.OK, proto.Open, "/")
	return c
}

func expectAfter(t *testing.T, start time.Time, want time.Duration) {
	t.Helper()
	if got := time.Since(start); got != want {
		t.Errorf("the answer came after %v, want %v", got, want)
	}
}

func TestEachRequestIsRefusedAfterEightSecondsWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, start := openWithoutLeader(t), time.Now()
		c.Send(proto.Subscribe, uint32(1), uint8(1), "s", proto.Offset{Kind: proto.AtFirst}, uint16(1))
		c.Send(proto.DeclarePublisher, uint32(2), uint8(1), "p", "s")
		<-time.After(time.Second)
		c.Send(proto.Stats, uint32(3), "s")
		c.Call(proto.OK, proto.SASLHandshake)
		expectAfter(t, start, time.Second)
		c.ExpectFields(proto.Subscribe|proto.Response, uint32(1), proto.StreamUnavailable)
		c.ExpectFields(proto.DeclarePublisher|proto.Response, uint32(2), proto.StreamUnavailable)
		expectAfter(t, start, 8*time.Second)
		c.ExpectFields(proto.Stats|proto.Response, uint32(3), proto.StreamUnavailable, 0)
		expectAfter(t, start, 9*time.Second)
		c.Call(proto.NoSubscription, proto.Unsubscribe, uint8(1))
	})
}

func TestAQueryWithoutALeaderGetsNoNumber(t *testing.T) {
	for _, key := range []proto.Key{proto.QuerySequence, proto.QueryOffset} {
		synctest.Test(t, func(t *testing.T) {
			c, start := openWithoutLeader(t), time.Now()
			c.Send(key, uint32(1), "name", "s")
			c.ExpectEnd()
			expectAfter(t, start, 8*time.Second)
		})
	}
}
