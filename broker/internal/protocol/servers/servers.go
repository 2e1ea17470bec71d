// Package servers starts the server of each protocol on its listeners.
package servers

import (
	"context"
	"log/slog"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/amqp091server"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/amqp10server"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/listeners"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttserver"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/stompserver"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/streamserver"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/host/sockets"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Life runs the broker's goroutines. lifecycle.State documents the methods.
type Life interface {
	Context() context.Context
	Spawn(func()) bool
	CallContext(context.Context) (context.Context, context.CancelFunc)
	CutOff() error
}

// Config holds what the servers need. The other protocols take the logins and the version from AMQP's.
type Config struct {
	Service   *messaging.Service
	Listeners *listeners.Set
	Sockets   *sockets.Limit
	Life      Life
	Logger    *slog.Logger
	AMQP      amqp091server.Config
	MQTT      mqttserver.Config   // Start fills in what the other fields determine
	Stream    streamserver.Server // likewise
	Home      func(entry.GroupID) (leader string, members []string)
}

// All holds the running servers. Transport stops them.
type All struct {
	Transport *transport.Server
	AMQP      *amqp091server.Server
	MQTT      *mqttserver.Server
}

// Start accepts clients on all listeners for messages.
func Start(c Config) All {
	const contentHead = 12 // the bytes before the properties in a content header frame
	t, settings, maxProperties := transport.New(c.Service, c.Sockets, c.Logger), c.Listeners.Protocols(), int(c.AMQP.FrameMax)-contentHead
	serve := func(p transport.Protocol, kinds ...listeners.Kind) {
		for _, l := range c.Listeners.Of(kinds...) {
			c.Life.Spawn(func() {
				if err := t.Serve(l, p); err != nil {
					c.Logger.Error("a listener stopped with an error", "address", l.Addr(), "err", err)
				}
			})
		}
	}
	c.AMQP.AMQP10 = (&amqp10server.Server{
		Transport: t, Broker: c.MQTT.Broker, Version: c.AMQP.Version, Authenticate: c.AMQP.Authenticate, Mechanisms: c.AMQP.Mechanisms,
		Anonymous: settings.Anonymous, Home: c.Home, IdleTimeout: c.AMQP.Heartbeat, MaxMessage: c.MQTT.MaxMessage,
	}).Serve
	amqp := amqp091server.New(t, c.AMQP)
	serve(amqp, listeners.AMQP, listeners.AMQPS)

	stomp := &stompserver.Server{
		STOMP: settings.STOMP, Transport: t, Authenticate: c.AMQP.Authenticate, MaxProperties: maxProperties,
		Product: "RabbitMQ/" + amqp091server.CompatibleVersion + " MirrorMQ/" + c.AMQP.Version, // Some clients choose their dialect by the first name.
	}
	serve(stomp, listeners.STOMP, listeners.STOMPS)
	serve(stomp.Over(settings.WebSTOMP), listeners.WebSTOMP, listeners.WebSTOMPS)

	m := c.MQTT
	m.MQTT, m.Transport, m.Authenticate, m.MaxProperties, m.CallContext = settings.MQTT, t, c.AMQP.Authenticate, maxProperties, c.Life.CallContext
	m.CutOff = c.Life.CutOff
	mqtt := mqttserver.New(m)
	c.Life.Spawn(func() { mqtt.Run(c.Life.Context()) })
	serve(mqtt.Over(nil), listeners.MQTT, listeners.MQTTS)
	serve(mqtt.Over(&settings.WebMQTT), listeners.WebMQTT, listeners.WebMQTTS)

	stream := c.Stream
	stream.Stream, stream.Transport, stream.Authenticate, stream.Mechanisms = settings.Stream, t, c.AMQP.Authenticate, c.AMQP.Mechanisms
	stream.CompatibleVersion, stream.Version = amqp091server.CompatibleVersion, c.AMQP.Version
	for _, kind := range []listeners.Kind{listeners.Stream, listeners.Streams} {
		serve(stream.For(string(kind)), kind)
	}
	return All{t, amqp, mqtt}
}
