package amqp091server

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/host/sockets"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// newTestServer returns a server for which every queue belongs to the group g.
func newTestServer(state *topology.State, g messaging.Group) *Server {
	return newLimitedServer(state, g, 0, nil)
}

// newLimitedServer is like newTestServer, with limits on connections and sockets.
func newLimitedServer(state *topology.State, g messaging.Group, connections int, limit *sockets.Limit) *Server {
	service := messaging.New(&fakes.Backend{Topology: state}, messaging.Config{
		Name: "test", Replicas: 1, MaxMessageSize: 16 << 20, Slots: 1, MaxConnections: connections, Cluster: fakes.Standalone{},
		Group:  func(entry.GroupID) messaging.Group { return g },
		Bodies: func(context.Context, *slots.Slot) messaging.Bodies { return fakes.NamedBodies{} },
		Unique: func(n uint64) uint64 { return n },
	})
	return New(transport.New(service, limit, slog.New(slog.DiscardHandler)), Config{
		ChannelMax: 2047, FrameMax: 131072, Heartbeat: time.Minute,
		Settings: transport.Settings{Authenticate: fakes.AnyLogin}, ClientAddresses: fakes.NoAddresses,
	})
}

// open returns the connections of the sockets that the server has accepted, by their clients' addresses.
func open(s *Server) map[string]served {
	all := make(map[string]served)
	for socket, c := range s.Sockets() {
		if c != nil {
			all[socket.RemoteAddr().String()] = served{c, socket}
		}
	}
	return all
}

// served is the broker's end of a connection.
type served struct {
	*messaging.Connection
	socket net.Conn
}
