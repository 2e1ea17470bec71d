package broker

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/broker/internal/amqpserver"
	"github.com/mirrormq/mirrormq/broker/internal/management"
	"github.com/mirrormq/mirrormq/broker/internal/messages"
	"github.com/mirrormq/mirrormq/broker/internal/metrics"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/localaccess"
	"github.com/mirrormq/mirrormq/internal/slots"
	"github.com/mirrormq/mirrormq/internal/sockets"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// listen binds all addresses, so that an address in use is reported before any other work. No
// connection is accepted until the broker serves.
func (b *Broker) listen() error {
	var err error
	if b.sockets, err = shareFiles(openFileLimit(), max(len(b.config.Cluster)-1, 0), b.config.MemoryLimit, b.config.MaxConnections); err != nil {
		return err
	}
	open := func(name, address string) net.Listener {
		if err != nil || address == "" || address == "-" {
			return nil
		}
		l, listenError := net.Listen("tcp", address)
		if listenError != nil {
			err = fmt.Errorf("%s: %w", name, listenError)
			return nil
		}
		return l
	}
	b.amqpListener = open("amqp", b.config.AMQP)
	b.amqpsListener = open("amqps", b.config.AMQPS)
	b.httpListener = open("http", b.config.HTTP)
	b.httpsListener = open("https", b.config.HTTPS)
	if err != nil {
		return err
	}
	b.listenForPrometheus()
	if err := b.openCertificates(); err != nil {
		return err
	}
	if b.amqpsListener != nil {
		b.amqpsListener = tls.NewListener(b.amqpsListener, b.certificates.Listener(true))
	}
	if b.httpsListener != nil {
		b.httpsListener = tls.NewListener(b.httpsListener, b.certificates.Listener(false))
	}
	return nil
}

// listenForPrometheus only warns if the address is in use, since another broker on this machine
// often holds it.
func (b *Broker) listenForPrometheus() {
	address := b.config.Prometheus
	if address == "" || address == "-" {
		return
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		b.logger.Warn("can't serve metrics under RabbitMQ's names: set another address, or - to turn them off", "prometheus", address, "err", err)
		return
	}
	b.prometheusListener = l
}

// giveAccess writes an access file that lets any reader of the data directory manage the broker. It
// only warns if the write fails.
func (b *Broker) giveAccess() *localaccess.Access {
	access := localaccess.New(b.config.Name, address(b.httpListener))
	if err := access.Write(b.config.Data); err != nil {
		b.logger.Warn("rabbitmqctl can't log in", "err", err)
	}
	return access
}

// stopHTTP deletes the access file before another program can take the port. REQUIRES: the data
// directory is still locked.
func (b *Broker) stopHTTP(ctx context.Context) error {
	if err := localaccess.Remove(b.config.Data); err != nil {
		b.logger.Warn("the file for rabbitmqctl can't be deleted", "err", err)
	}
	return b.http.Close(ctx)
}

func (b *Broker) startHTTP() {
	b.management = management.New(b.managementConfig())
	access := b.giveAccess()
	b.http = admin.New(admin.Config{
		Source: b.management, Authenticator: b.management, Metrics: b.metrics, Version: BuildVersion,
		MaxSockets: b.sockets.http, Logger: b.logger, Token: access.Token, Prove: access.Prove,
	})
	var listeners []net.Listener
	for _, l := range []net.Listener{b.httpListener, b.httpsListener} {
		if l != nil {
			listeners = append(listeners, l)
		}
	}
	b.http.Start(listeners...) // Even without listeners it answers other brokers.
	if b.prometheusListener != nil {
		b.http.StartOpen(b.prometheusListener, metrics.RabbitMQHandler(b.management, BuildVersion))
	}
}

func (b *Broker) managementConfig() management.Config {
	c := management.Config{
		Name: b.config.Name, Data: b.config.Data, AckQuorum: b.config.AckQuorum, Addresses: b.config.Cluster, Started: b.started,
		Resources: b.alarms.resources, Store: b.log, IsReady: b.ready.Load, Readiness: b.readiness, Failure: b.whyFailed,
		CallContext: b.callContext, Context: b.context, MaxConnections: b.sockets.connections, CertificateEnds: b.certificateEnds, OpenBackbone: b.openBackbone,
	}
	for _, l := range []struct {
		protocol string
		listener net.Listener
	}{{"amqp", b.amqpListener}, {"amqp/ssl", b.amqpsListener}, {"http", b.httpListener}, {"https", b.httpsListener}, {"http/prometheus", b.prometheusListener}} {
		if l.listener != nil {
			c.Listeners = append(c.Listeners, httpapi.NewListener(b.config.Name, l.protocol, l.listener.Addr()))
		}
	}
	return c
}

// components returns the parts that the HTTP API uses once the log is applied.
func (b *Broker) components() management.Components {
	return management.Components{
		Layout: b.layout, Gateways: &b.gateways, QueueGroups: &b.groups, Metadata: b.metadata,
		Membership: b.cluster, Living: b.living, Counters: b.counters, Backups: b.openBackups(), Definitions: b.openDefinitions(),
		Messages: messages.New(messages.Config{
			Runtime: b.runtime(), AckQuorum: b.config.AckQuorum, Layout: b.layout, Groups: &b.groups, Gateways: &b.gateways, Metadata: b.metadata, Bodies: b.bodies, Alarm: b.anyAlarm,
		}),
	}
}

// amqpConfig returns the configuration of the AMQP server.
func (b *Broker) amqpConfig() amqpserver.Config {
	config := amqpserver.Config{
		Name: b.config.Name, Version: BuildVersion, Copies: b.layout.PresentCopies(), AckQuorum: b.config.AckQuorum,
		MaxMessageSize: b.largestMessage, MaxHeld: max(b.config.MemoryLimit/4, 2*b.largestMessage),
		MaxConnections: b.sockets.connections, Sockets: sockets.New(b.sockets.amqp),
		ChannelMax: uint16(b.config.ChannelMax), FrameMax: uint32(b.config.FrameMax),
		Heartbeat: b.config.Heartbeat, Logger: b.logger, Pause: b.pause,
		Group: func(id entry.GroupID) amqpserver.Group {
			if w := b.gateways.Get(id); w != nil {
				return w
			}
			return nil
		},
		Bodies: func(ctx context.Context, slot *slots.Slot) amqpserver.Bodies { return b.bodies.Reader(ctx, slot) },
		Unique: b.layout.UniqueID, CallContext: b.callContext,
	}
	if b.cluster != nil {
		config.Nodes = func(client net.Addr) []any {
			if b.cluster.Alone() {
				return nil
			}
			return b.cluster.ClientAddresses(client)
		}
		config.UseElsewhere, config.OnUse = b.cluster.UseElsewhere, b.cluster.AnnounceSoon
	}
	return config
}

// limitedUse returns this broker's usage counts for the vhosts and users that have limits.
func (b *Broker) limitedUse() map[topology.LimitOf]topology.Use {
	if !b.ready.Load() {
		return nil
	}
	return b.server.LimitedUses()
}

// refuseClients closes the AMQP listeners, so that clients try another broker instead of waiting
// for an answer.
func (b *Broker) refuseClients() {
	for _, l := range []net.Listener{b.amqpListener, b.amqpsListener} {
		if l != nil {
			l.Close()
		}
	}
	b.refusing = true
}

// listenAgain reopens the listeners that refuseClients closed.
func (b *Broker) listenAgain() error {
	for _, l := range []*net.Listener{&b.amqpListener, &b.amqpsListener} {
		if *l == nil {
			continue
		}
		again, err := net.Listen("tcp", (*l).Addr().String())
		if err != nil {
			return fmt.Errorf("amqp: %w", err)
		}
		*l = again
	}
	if b.amqpsListener != nil {
		b.amqpsListener = tls.NewListener(b.amqpsListener, b.certificates.Listener(true))
	}
	return nil
}

// startAMQP begins to accept AMQP connections.
func (b *Broker) startAMQP() error {
	if b.refusing {
		if err := b.listenAgain(); err != nil {
			return err
		}
	}
	b.server = amqpserver.New(b.metadata, b.amqpConfig())
	for _, l := range []net.Listener{b.amqpListener, b.amqpsListener} {
		if l == nil {
			continue
		}
		b.background.Go(func() {
			if err := b.server.Serve(l); err != nil {
				b.logger.Error("listener ended", "address", l.Addr(), "err", err)
			}
		})
	}
	return nil
}
