// Package servers starts the server of each protocol on its listeners.
package servers

import (
	"context"
	"log/slog"
	"net"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/amqp091server"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/amqp10server"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/listeners"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttserver"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/stompserver"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/streamserver"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/host/sockets"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

// Life runs the broker's goroutines. lifecycle.State documents the methods.
type Life interface {
	Context() context.Context
	Spawn(func()) bool
	CallContext(context.Context) (context.Context, context.CancelFunc)
	Partitioned() error
}

// Config holds what the servers need.
type Config struct {
	Service   *messaging.Service
	Listeners *listeners.Set
	Sockets   *sockets.Limit
	Life      Life
	Logger    *slog.Logger
	Shared    transport.Settings

	// These hold what only one server needs from the broker. Start adds Shared, the transport, and the
	// protocol's settings from Listeners.
	AMQP   amqp091server.Config
	AMQP10 amqp10server.Server
	MQTT   mqttserver.Config
	Stream streamserver.Server
}

// All holds the running servers. Transport stops them.
type All struct {
	Transport *transport.Server
	AMQP      *amqp091server.Server
	MQTT      *mqttserver.Server
	Stream    *streamserver.Counts

	starter starter
}

// Serve accepts clients on a listener for messages that was opened after Start.
func (a All) Serve(l net.Listener, row protocolconf.Listener) { a.starter.accept(l, row) }

// Start accepts clients on all listeners for messages.
func Start(c Config) All {
	s := starter{
		Config:    c,
		transport: transport.New(c.Service, c.Sockets, c.Logger),
		protocols: c.Listeners.Protocols(),
		serverFor: map[protocolconf.Protocol]func(protocolconf.Listener) transport.Protocol{},
	}
	amqp := s.startAMQP()
	s.startSTOMP()
	mqtt := s.startMQTT()
	stream := s.startStream()
	return All{Transport: s.transport, AMQP: amqp, MQTT: mqtt, Stream: stream, starter: s}
}

// starter holds what Start gives to every server.
type starter struct {
	Config
	transport *transport.Server
	protocols protocolconf.Config
	serverFor map[protocolconf.Protocol]func(protocolconf.Listener) transport.Protocol // unchanged after Start
}

// serve accepts clients on each open listener of a protocol. serverFor returns the server for one listener.
func (s starter) serve(protocol protocolconf.Protocol, serverFor func(protocolconf.Listener) transport.Protocol) {
	s.serverFor[protocol] = serverFor
	for _, row := range protocolconf.Listeners {
		if row.Protocol != protocol {
			continue
		}
		for _, l := range s.Listeners.Of(listeners.Kind(row.Flag)) {
			s.accept(l, row)
		}
	}
}

func (s starter) accept(l net.Listener, row protocolconf.Listener) {
	server := s.serverFor[row.Protocol](row)
	s.Life.Spawn(func() {
		if err := s.transport.Serve(l, server); err != nil && s.Listeners.Has(l) {
			s.Logger.Error("a listener stopped with an error", "address", l.Addr(), "err", err)
		}
	})
}

// startAMQP serves both versions of AMQP. The server of 0-9-1 hands the clients of 1.0 over.
func (s starter) startAMQP() *amqp091server.Server {
	amqp10 := s.AMQP10
	amqp10.Settings = s.Shared
	amqp10.Transport = s.transport
	amqp10.Anonymous = s.protocols.Anonymous

	config := s.AMQP
	config.Settings = s.Shared
	config.AMQP10 = amqp10.Serve
	server := amqp091server.New(s.transport, config)
	s.serve(protocolconf.ProtocolAMQP, func(l protocolconf.Listener) transport.Protocol {
		if l.WebSocket {
			return server.OverWebSocket(&s.protocols.WebAMQP)
		}
		return server
	})
	return server
}

func (s starter) startSTOMP() {
	server := &stompserver.Server{
		Settings:  s.Shared,
		Transport: s.transport,
		STOMP:     s.protocols.STOMP,
		// Some clients choose their dialect by the first name.
		Product: "RabbitMQ/" + amqp091server.CompatibleVersion + " MirrorMQ/" + s.Shared.Version,
	}
	s.serve(protocolconf.ProtocolSTOMP, func(l protocolconf.Listener) transport.Protocol {
		if l.WebSocket {
			return server.Over(s.protocols.WebSTOMP)
		}
		return server
	})
}

func (s starter) startMQTT() *mqttserver.Server {
	config := s.MQTT
	config.Settings = s.Shared
	config.Transport = s.transport
	config.MQTT = s.protocols.MQTT
	config.CallContext = s.Life.CallContext
	config.Partitioned = s.Life.Partitioned
	server := mqttserver.New(config)
	s.Life.Spawn(func() { server.Run(s.Life.Context()) })
	s.serve(protocolconf.ProtocolMQTT, func(l protocolconf.Listener) transport.Protocol {
		if l.WebSocket {
			return server.Over(&s.protocols.WebMQTT)
		}
		return server.Over(nil)
	})
	return server
}

func (s starter) startStream() *streamserver.Counts {
	server := s.Stream
	server.Settings = s.Shared
	server.Transport = s.transport
	server.Stream = s.protocols.Stream
	server.CompatibleVersion = amqp091server.CompatibleVersion
	server.Counts = new(streamserver.Counts)
	s.serve(protocolconf.ProtocolStream, func(l protocolconf.Listener) transport.Protocol { return server.For(l.Flag) })
	return server.Counts
}
