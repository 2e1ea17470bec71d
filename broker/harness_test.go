package broker_test

import (
	"context"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/amqp091server"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestMain(m *testing.M) { os.Exit(bt.Run(m)) }

// front is an AMQP server with a messaging service of its own.
type front struct {
	*messaging.Service
	*amqp091server.Server
}

type frontConfig struct {
	messaging.Config
	AMQP amqp091server.Config
}

func newFront(m messaging.Metadata, c frontConfig) front {
	service := messaging.New(m, c.Config)
	return front{service, amqp091server.New(transport.New(service, nil, slog.New(slog.DiscardHandler)), c.AMQP)}
}

// testFrontConfig returns the configuration that most tests use.
func testFrontConfig(b *broker.Broker) frontConfig {
	c := frontConfig{b.MessagingConfig(), b.AMQPConfig()}
	c.Name, c.AMQP.Version, c.Replicas = "test", "0", 1
	c.MaxMessageSize, c.AMQP.ChannelMax, c.AMQP.FrameMax, c.AMQP.Heartbeat = 16<<20, 2047, 131072, time.Minute
	c.Slots = 1 // There is only one slot, so if a goroutine waits while holding it, all others are blocked.
	return c
}

// serveFront starts an AMQP server for the broker on a free port, and returns the server and its
// address.
func serveFront(t testing.TB, b *broker.Broker, change ...func(*frontConfig)) (front, string) {
	t.Helper()
	config := testFrontConfig(b)
	for _, f := range change {
		f(&config)
	}
	return serveMetadata(t, b.Metadata().ForClients(), config)
}

// serveMetadata is like serveFront, but lets the test replace the metadata and the configuration.
func serveMetadata(t testing.TB, m messaging.Metadata, config frontConfig) (front, string) {
	t.Helper()
	f := newFront(m, config)
	l := bt.ListenLoopback(t)
	served := make(chan error, 1)
	go func() { served <- f.Serve(l, f.Server) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		f.Stop(ctx, "test is over")
		if err := <-served; err != nil {
			t.Errorf("serve: %v", err)
		}
	})
	return f, l.Addr().String()
}

type groupID = entry.GroupID

// wrapGroups passes each group through the given function, and makes connections use the result.
func wrapGroups(wrap func(groupID, messaging.Group) messaging.Group) func(*frontConfig) {
	return func(c *frontConfig) {
		group := c.Group
		c.Group = func(id groupID) messaging.Group {
			if g := group(id); g != nil {
				return wrap(id, g)
			}
			return nil
		}
	}
}

// stuckGroup accepts submissions and never answers.
type stuckGroup struct{ bytes atomic.Int64 }

// stuckOver is a group whose submissions get stuck.
type stuckOver struct {
	messaging.Group
	stuck *stuckGroup
}

func (s stuckOver) Submit(sub *gateway.Submission) { s.stuck.bytes.Add(int64(len(sub.Ops))) }

// refusingOver refuses every submission, like a group whose log has failed.
type refusingOver struct{ messaging.Group }

func (refusingOver) Submit(sub *gateway.Submission) {
	go sub.Done(raftgroup.Outcome{Err: raftgroup.ErrStopping})
}
