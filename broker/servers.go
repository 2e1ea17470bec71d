package broker

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/httpserver"
	"github.com/mirrormq/mirrormq/broker/internal/api/metrics"
	"github.com/mirrormq/mirrormq/broker/internal/api/operations"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/backups"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/mqttsteward"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/streams"
	"github.com/mirrormq/mirrormq/broker/internal/node/alarms"
	"github.com/mirrormq/mirrormq/broker/internal/node/leaders"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/amqp091server"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/amqp10server"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/listeners"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttserver"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/servers"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/streamserver"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/bounds"
	"github.com/mirrormq/mirrormq/internal/host/localaccess"
	"github.com/mirrormq/mirrormq/internal/host/machine"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/host/sockets"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/log"
)

// newManagement returns the source of the HTTP API's data.
func (b *Broker) newManagement(set *listeners.Set, limits sockets.Shares, store *log.Log, monitor *alarms.Monitor, started time.Time) *operations.Source {
	return operations.New(operations.Config{
		Name: b.config.Name, Data: b.config.Data, AckQuorum: b.config.AckQuorum, Addresses: b.config.Cluster, Started: started,
		Life: b.life, Listeners: set, Network: b.config.network(), Alarms: monitor, Store: store, MaxConnections: limits.Connections,
		FrameMax: b.config.FrameMax, OnStopRequest: b.config.OnStopRequest, SetLogLevel: b.config.SetLogLevel,
		DefaultDeliveryLimit: b.config.DefaultDeliveryLimit,
	})
}

// startHTTP starts the HTTP server. It also writes an access file, so that any user who can read the
// data directory can manage the broker.
func (b *Broker) startHTTP(set *listeners.Set, limits sockets.Shares, source *operations.Source, registry *metrics.Registry) *httpserver.Server {
	access := localaccess.New(b.config.Name, set.Addr(listeners.HTTP))
	access.Node = b.config.RabbitMQNode
	b.access = access
	b.config.writeAccess(access)
	jobs := func() httpserver.Jobs { // source.Open sets these fields.
		return httpserver.Jobs{
			Links: source.Links, Migrations: source.Migrations, Backups: source.Backups, MQTTSessions: source.MQTT, Life: b.life,
			Journal: source.Metadata.Journal.Record, Traces: source.Traces,
		}
	}
	prefix, _ := protocolconf.ParsePathPrefix(b.config.HTTPPathPrefix) // Config.validate reports the error.
	server := httpserver.New(httpserver.Config{
		Source: source, Authenticator: source, Control: source, Jobs: jobs, Metrics: registry, Version: BuildVersion,
		ClusterAdmin: source.Admin, Messages: source.Backlog, DryRuns: source.DryRuns, Offsets: source.Offsets, Clock: b.clock,
		MaxSockets: limits.HTTP, Logger: b.logger, Token: access.Token, Prove: access.Prove, Ports: set.Ports(),
		DefaultQueueType: b.config.DefaultQueueType, Started: b.life.Started, StandsBy: b.life.StandsBy,
		Load:       newGauge(b).Report,
		PathPrefix: prefix, SessionTime: b.config.HTTPSessionTime, HSTS: b.config.HSTS,
		CORS:             httpserver.CORS{Origins: b.config.CORSOrigins, MaxAge: b.config.CORSMaxAge},
		PerObjectMetrics: b.config.PrometheusPerObject, MetricsNeedLogin: b.config.PrometheusLogin,
	})
	server.Start(set.Of(listeners.HTTP, listeners.HTTPS)...) // Start it even without listeners, because it also answers requests from other brokers.
	for _, l := range set.Of(listeners.Prometheus, "prometheus-tls") {
		server.ServeMetrics(l)
	}
	return server
}

func (c Config) writeAccess(access *localaccess.Access) {
	if err := access.Write(c.files(), c.Data); err != nil {
		c.Logger.Warn("can't write the access file, so rabbitmqctl can't log in", "err", err)
	}
}

// stopHTTP stops the HTTP server. It deletes the access file first, because the file contains the
// server's port, which another program may take afterwards.
// REQUIRES: the data directory is still locked.
func (b *Broker) stopHTTP(ctx context.Context) error {
	if err := localaccess.Remove(b.config.files(), b.config.Data); err != nil {
		b.logger.Warn("can't delete the access file that rabbitmqctl uses", "err", err)
	}
	return b.http.Close(ctx)
}

// components returns the parts that the HTTP API uses after the broker has applied its log.
func (b *Broker) components() operations.Components {
	return operations.Components{
		Damage: b.mender,
		Layout: b.layout, Gateways: &b.gateways, QueueGroups: &b.groups, Metadata: b.metadata, Logins: b.logins, Bodies: b.bodies,
		Membership: b.cluster, Member: b.member, Counters: b.counters, Definitions: b.newDefinitions(), Links: b.links, Migrations: b.migrations,
		Backups: backups.New(backups.Config{
			Name: b.config.Name, Version: BuildVersion, AckQuorum: b.config.AckQuorum, MaxMessageSize: b.config.largestMessage(machine.Memory()),
			Layout: b.layout, Gateways: &b.gateways, Metadata: b.metadata, Bodies: b.bodies, AwaitRoom: b.room.Await, CallContext: b.life.CallContext,
			Clock: b.clock, DiskAlarm: b.clusterAlarms.diskAlarm, SetAside: b.http.SetAside,
		}),
		Messages: b.newMessages(), Traces: b.newTraces(), Budgets: b.ownBudgets, Site: b.site, Events: b.eventExchange, Recovery: b.recovery,
	}
}

func (b *Broker) newMessages() *backlog.Store {
	return backlog.New(backlog.Config{
		Runtime: b.runtime(), AckQuorum: b.config.AckQuorum, Layout: b.layout, Groups: &b.groups, Gateways: &b.gateways, Metadata: b.metadata, Bodies: b.bodies,
		Tap: &b.tap, Room: b.room, Clock: b.clock,
	})
}

func (b *Broker) newDefinitions() *definitions.Store {
	return definitions.New(definitions.Config{
		Metadata: b.metadata, HighestQuorum: b.layout.HighestQuorum, DefaultQueueType: b.config.DefaultQueueType, Logger: b.logger,
	})
}

// startServers accepts the clients of all protocols.
func (b *Broker) startServers(set *listeners.Set, limits sockets.Shares) {
	all := servers.Start(servers.Config{
		Service: b.messaging, Listeners: set, Sockets: sockets.New(limits.AMQP), Life: b.life, Logger: b.logger,
		Shared: b.serverSettings(),
		AMQP:   b.amqpConfig(),
		AMQP10: amqp10server.Server{Home: b.operations.Home, IdleTimeout: max(b.config.Heartbeat, 0)},
		MQTT:   mqttserver.Config{Store: b.metadata, Pause: b.pause, Clock: b.clock, SubscriberLimit: b.config.SubscriberLimit},
		Stream: streamserver.Server{
			Advertised: b.cluster.Statuses.Advertised, Replicas: b.layout.BrokersOf, IsDrained: b.layout.IsDraining,
			Leader: func(g entry.GroupID) string { return b.gateways.Get(g).Leader() },
		},
	})
	b.server = all.Transport
	if b.config.SubscriberLimit == 0 { // The memory is the limit.
		b.backlogs.Add(all.MQTT.Backlogs)
		b.backlogs.Add(b.groups.Get(b.metadata.MemoryGroup()).Bounds.Source(b.memoryLog))
	}
	b.startSteward(all.MQTT)
	b.operations.Serve(b.messaging, all, newPluginSwitch(b, all).apply)
}

// startSteward starts the job that looks after the MQTT sessions without a connection.
func (b *Broker) startSteward(server *mqttserver.Server) {
	config := mqttsteward.Config{
		Broker: b.config.Name, Store: b.metadata, Outage: b.life.Outage, Clock: b.clock, Logger: b.logger,
		Sessions: server.Sessions, PublishWill: server.PublishWill, QueuesOfWill: server.QueuesOfWill, Room: b.room,
	}
	b.life.Spawn(func() { mqttsteward.Run(b.life.Context(), config) })
}

// serverSettings returns the settings that the servers of all protocols share.
func (b *Broker) serverSettings() transport.Settings {
	return transport.Settings{
		Broker:        b.config.Name,
		Version:       BuildVersion,
		Authenticate:  b.authenticateClient,
		Mechanisms:    b.logins.Mechanisms(),
		MaxMessage:    int(b.config.largestMessage(machine.Memory())),
		MaxProperties: b.config.largestProperties(),
	}
}

// amqpConfig returns the settings that only the server of AMQP 0-9-1 needs.
func (b *Broker) amqpConfig() amqp091server.Config {
	return amqp091server.Config{
		Ports: b.listeners.Ports(), ClientAddresses: b.cluster.Statuses.ClientAddresses,
		IsReplaceable: func() bool { return len(b.layout.BrokersOf(entry.Topology)) > 2 },
		GivenUp:       func() []any { return b.cluster.Overview.GivenUp(b.config.UnackedGrace) },
		ChannelMax:    uint16(b.config.ChannelMax), FrameMax: uint32(b.config.FrameMax), Heartbeat: max(b.config.Heartbeat, 0),
	}
}

// messagingConfig returns the configuration of the service that all protocols share. memory is the machine's,
// in bytes, or 0 if it is unknown.
func (b *Broker) messagingConfig(limits sockets.Shares, memory int64) messaging.Config {
	largest, histories := b.config.largestMessage(memory), b.newMessages()
	return messaging.Config{
		Name: b.config.Name, Replicas: b.layout.PresentReplicas(), AckQuorum: b.config.AckQuorum,
		MaxMessageSize: largest, MaxHeld: max(b.config.MemoryLimit/4, 2*largest),
		MaxConnections: limits.Connections, ConnectionPlaces: limits.Places,
		DefaultQueueType: b.config.DefaultQueueType, ReplayRate: b.config.ReplayRate, EventVhost: b.config.EventVhost,
		ConsumerTimeout: b.config.ConsumerTimeout, Pause: b.pause, Stamps: b.config.newStamper(b.config.largestProperties(), b.clock.Date),
		Cluster: messagingCluster{b.cluster.Peers, b.cluster.Statuses, b.cluster.Elections}, SyncsAlways: b.config.Fsync == "always",
		Group: func(id entry.GroupID) messaging.Group {
			if w := b.gateways.Get(id); w != nil {
				return w
			}
			return nil
		},
		Bodies: func(ctx context.Context, slot *slots.Slot) messaging.Bodies {
			return b.bodies.Reader(ctx, slot)
		},
		Stream: func(g entry.GroupID, q entry.QueueID, offset uint64, since int64) streams.Reader {
			return b.bodies.StreamReader(g, q, offset, since)
		},
		Unique: b.layout.UniqueID, CallContext: b.life.CallContext, Leads: b.metadata.Leads, Enqueues: b.counters.Enqueues.Load,
		IsLate: b.metadata.IsLate, Clients: b.eventExchange, Clock: b.clock, CatchUp: b.metadata.CatchUp, PublishTimeout: b.config.PublishTimeout,
		Tap: &b.tap, Firehose: b.emitters.newFirehose(b.config.Name, b.config.FrameMax),
		PausesMinority: b.config.pausesMinority(b.layout), AbsentReplicas: b.cluster.AbsentReplicas,
		Replay: histories.Replay, CopyToMissed: histories.CopyToMissed, AwaitAlarm: histories.AwaitAlarm,
		Bound: b.subscriberBound(), IsNearWatermark: b.alarms.IsNearWatermark,
	}
}

// subscriberBound returns messaging.Config.Bound.
func (b *Broker) subscriberBound() func(entry.QueueID, messaging.Subscriber) {
	if b.config.SubscriberLimit < 0 {
		return nil
	}
	return func(q entry.QueueID, s messaging.Subscriber) {
		bound := bounds.Bound{
			Subscriber: s.ID, IsHeldUp: s.IsHeldUp, Exceeded: s.Exceeded,
			Bytes: cmp.Or(b.config.SubscriberLimit, math.MaxInt64), IsLowOnMemory: b.messaging.IsLowOnMemory,
		}
		b.groups.Get(b.metadata.MemoryGroup()).Bounds.Watch(q, bound)
	}
}

// messagingCluster implements messaging.Cluster.
type messagingCluster struct {
	*peers.Table
	*peers.Statuses
	*leaders.Elections
}
