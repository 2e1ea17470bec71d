package broker

import (
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/metrics"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/node/alarms"
	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/membership"
	"github.com/mirrormq/mirrormq/broker/internal/node/watchdog"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/listeners"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/host/machine"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/host/sockets"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
)

// Start opens the data directory, applies its log, and starts the listeners. It returns when
// clients can connect, so for a standby only after a planned switch of sites.
// On failure it leaves nothing running, and the error says what is wrong and where.
func Start(ctx context.Context, c Config) (*Broker, error) {
	return startTuned(ctx, c, tuning{})
}

func startTuned(ctx context.Context, c Config, t tuning) (*Broker, error) {
	c, err := c.complete()
	if err != nil {
		return nil, err
	}
	warnOfMessageSize(c)
	b := newBroker(ctx, c, t)
	if err := b.start(ctx); err != nil {
		stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopGrace)
		defer cancel()
		return nil, errors.Join(err, b.Stop(stopping))
	}
	return b, nil
}

// start creates and starts the broker's parts.
func (b *Broker) start(ctx context.Context) (err error) {
	c, started, registry := &b.config, time.Now(), metrics.NewRegistry()
	b.registry = registry
	if err := b.takeRole(); err != nil {
		return err
	}
	configuredCluster := c.Cluster
	if c.Cluster, err = c.peers(b.logger); err != nil { // The members in the data directory may differ from those in the config.
		return err
	}
	limits, err := c.socketLimits()
	if err != nil {
		return err
	}
	if b.certificates, err = c.openCertificates(b.joinedHosts); err != nil {
		return err
	}
	for _, source := range b.certificates.all() {
		b.life.Run(source.Follow)
	}
	if b.backends, err = login.Open(b.life.Context(), c.Logins, b.logger); err != nil {
		return err
	}
	b.life.Run(b.backends.Run)
	if b.listeners, err = listeners.Open(c.listeners(), b.certificates.clients); err != nil {
		return err
	}
	// A probe may be a TCP connection, which should fail until the broker is ready. But unless one of these
	// settings is given, clients may connect during the start, as in earlier releases.
	if c.Discover != "" || c.Founders == foundersAll {
		b.listeners.Refuse()
	}
	if b.log, err = c.openLog(registry, &b.syncs, &b.suspects); err != nil {
		return err
	}
	b.watchdog = watchdog.New(b.log, c.files(), c.logDirectory(), b.life.Spawn)
	b.alarms = alarms.New(alarms.Config{
		Files: c.files(), Data: c.Data, MemoryLimit: c.MemoryLimit, DiskFreeLimit: c.DiskFreeLimit, Log: b.log,
		MemoryShare: c.MemoryShare, Memory: machine.Memory,
		FreeSpace: b.checkpointNow, MemoryUses: b.usage.memoryUses, DiskUses: b.usage.diskUses, Logger: b.logger,
		Backlogs: &b.backlogs, OnDisplaced: b.life.Fail,
	})
	b.alarms.FindVolumes()
	b.streamFiles = streamfiles.NewOpenFiles(limits.Streams)
	b.operations = b.newManagement(b.listeners, limits, b.log, b.alarms, started)
	b.http = b.startHTTP(b.listeners, limits, b.operations, registry)

	if err := b.openCluster(ctx, configuredCluster); err != nil {
		return err
	}
	if err := b.run(ctx, b.member); err != nil {
		return err
	}
	if err := b.serve(b.listeners, limits); err != nil {
		return err
	}
	if c.hasMissedPlugins() {
		if _, err := b.operations.ApplyPlugins(ctx); err != nil {
			b.logger.Warn("the plugins that were changed during the start can't be applied", "err", err)
		}
	}
	b.logger.Info("broker is ready", "name", c.Name, "data", c.Data, b.listeners.Attr(), "took", time.Since(started).Round(time.Millisecond))
	return nil
}

// openCluster reads or joins the cluster, and opens its groups. It takes the addresses that the operator has listed.
func (b *Broker) openCluster(ctx context.Context, configured map[string]string) (err error) {
	if err := b.founder.awaitRoomToRejoin(ctx, b.alarms.DiskRoom); err != nil {
		return err
	}
	if err := b.config.rollbackWatch(b.logger).begin(); err != nil {
		return err
	}
	transition, err := openTransition(&b.config, b.logger)
	if err != nil {
		return err
	}
	b.endpoint = b.newEndpoint(b.certificates.cluster, transition)
	if b.layout, err = b.openLayout(ctx, b.endpoint, b.log); err != nil {
		return err
	}
	if err := b.openSite(); err != nil {
		return err
	}
	b.pause = pause.New(time.Now)
	if b.cluster, err = cluster.New(b.clusterConfig(b.layout, b.endpoint, b.pause, configured)); err != nil {
		return err
	}
	resumeClock(b.cluster)
	b.bodies = b.cluster.Bodies()
	if err := b.openGroups(b.layout, b.log); err != nil {
		return err
	}
	b.site.Connect(b.cluster, b.metadata)
	return nil
}

// run connects to the other brokers, runs the groups and their workers, and waits until the broker
// has caught up.
func (b *Broker) run(ctx context.Context, member *membership.Member) error {
	b.cluster.Founding.Begin()
	if err := b.gate.awaitOthers(func() error { return member.Connect(ctx) }); err != nil {
		return setting.AboutFlag("backbone", err)
	}
	b.life.Spawn(b.cluster.Run)
	b.life.Run(b.cluster.Health.Run)
	b.life.Run(b.clock.Run)
	// The streams' files were cut back to their checkpoints, and the replay of the log writes the rest again. On a
	// full disk, a new reserve would take that room.
	b.alarms.DelayReserve(b.hasStreamFiles())
	b.life.Run(func(ctx context.Context) { b.alarms.Watch(ctx, b.ownAlarmChanged) })
	b.running = true
	for l := range b.loops {
		go l.Run()
	}
	ticker := gatewayTicker{gateways: &b.gateways, publishTimeout: b.config.PublishTimeout, earlyTick: b.earlyTick, pause: b.pause, logger: b.logger}
	b.life.Run(ticker.run)
	b.life.Spawn(member.Follow)
	b.life.Run(b.trustShadows)
	b.life.Run(func(ctx context.Context) { endPlainText(ctx, b.metadata, b.endpoint.Config().Transition) })
	b.life.Run(func(ctx context.Context) { b.config.rollbackWatch(b.logger).follow(ctx, b.metadata) })
	b.life.Run(b.room.Run)
	b.life.Run(b.mender.Run)
	b.life.Run(b.deadLetters.Run)
	b.links = b.startLinks()
	b.operations.Open(b.components())
	if err := b.awaitReady(ctx); err != nil {
		if failed := b.life.Failure(); failed != nil && (errors.Is(err, context.Canceled) || errors.Is(err, failed)) {
			return failed // The failure cancelled the wait.
		}
		return errors.Join(err, b.life.Failure())
	}
	if err := b.flushStreams(); err != nil {
		return err
	}
	if err := b.alarms.CheckNow(ctx); err != nil { // The first client must find the alarms up to date.
		return err
	}
	b.alarms.DelayReserve(false)
	member.AnnounceAddress(ctx)
	member.AnnounceZone(ctx, b.config.Zone)
	return nil
}

// serve accepts clients and marks the broker as ready.
func (b *Broker) serve(set *listeners.Set, limits sockets.Shares) error {
	if err := set.Resume(); err != nil {
		return err
	}
	service := messaging.New(b.metadata.ForClients(), b.messagingConfig(limits, machine.Memory()))
	// OnMembers runs under the topology's lock. So no client can cache a route with an outdated number of replicas.
	b.metadata.View(func(s *topology.State) {
		b.messaging = service
		b.tap.SetFirehoses(s.Parameters().TracingVhosts())
		service.SetReplicas(b.layout.PresentReplicas(), b.layout.HighestQuorum())
	})
	b.operations.Traces.Begin()
	b.startServers(set, limits)
	b.life.Spawn(b.watchLog)
	b.life.Run(b.newPartitionWatch().run)
	b.life.Spawn(b.metadata.Reconciler.Sweep)
	b.startSpreading()
	b.life.Spawn(func() { b.member.ChooseGroups(b.config.Groups) })
	b.life.SetReady()
	events{b}.catchUp()
	return b.life.Failure()
}
