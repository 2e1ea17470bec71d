// Package streamserver serves the clients of RabbitMQ's stream protocol (docs/messaging/stream-protocol.md).
// It owns the meaning of their frames. Package transport has the sockets, and package messaging does what
// the frames ask for.
//
//	the handshake, new secrets                 login.go
//	the reader's loop, answers, errors         connection.go
//	publishers and their confirms              publisher.go
//	subscriptions, single active consumers     subscription.go
//	streams, super streams, metadata           streams.go
//	sequences, stored offsets, statistics      queries.go
//	requests that wait for a leader            postponed.go
//	the end of publishers and subscriptions    channel.go
//
// A connection has a channel for each publisher and each subscription, and one for all other requests. The
// reader waits for each request, so frames take effect in order, unless a stream has no leader. Other
// goroutines pass their news to the reader with connection.later.
package streamserver

import (
	"context"
	"net"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// Server serves the connections of a listener.
type Server struct {
	transport.Settings
	protocolconf.Stream
	Transport *transport.Server
	// Advertised returns HOST:PORT of each reachable broker that has a URL with the given scheme, by name.
	Advertised func(scheme string) map[string]string
	Replicas   func(entry.GroupID) []string // returns the brokers that have a replica of the group
	Leader     func(entry.GroupID) string   // returns "" if the group's leader is unknown
	IsDrained  func(broker string) bool     // also true while the broker is being drained
	// Clients choose their features by CompatibleVersion, which is a version of RabbitMQ.
	CompatibleVersion string
	Counts            *Counts

	scheme string
}

// For returns a server like s for the listener whose advertised URLs have the given scheme.
func (s Server) For(scheme string) *Server {
	s.scheme = scheme
	return &s
}

// ServeConn implements transport.Protocol.
func (s *Server) ServeConn(ctx context.Context, socket net.Conn) {
	(&connection{server: s}).serve(ctx, socket)
}

// aroundMessage is the room that a frame has besides the largest message.
const aroundMessage = 64 << 10

// limitFor returns the limit for the size of the frame with which the input begins. A publish may exceed
// frameMax, as in RabbitMQ 4.2, because the Rust client and older versions of rstream don't split their batches.
func (s *Server) limitFor(input []byte) int {
	if key, known := proto.AnnouncedKey(input); known && key != proto.Publish {
		return s.frameMax()
	}
	return s.MaxMessage + aroundMessage
}

// frameMax returns the size of frames that the broker offers.
func (s *Server) frameMax() int {
	if s.FrameMax == 0 {
		return s.MaxMessage + aroundMessage
	}
	return min(max(int(s.FrameMax), maxLogin), s.MaxMessage+aroundMessage)
}
