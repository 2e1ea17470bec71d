package broker

import (
	"context"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/emit"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/leaders"
	"github.com/mirrormq/mirrormq/broker/internal/node/membership"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/thinning"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/certificates"
	"github.com/mirrormq/mirrormq/internal/host/cputime"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// loopConfig returns the configuration of a group's loop. The given name appears in log lines.
func (b *Broker) loopConfig(g entry.GroupID, name string) raftgroup.Config {
	c := raftgroup.Config{Name: name, Logger: b.logger, OnFailure: b.life.Fail}
	if g != entry.Topology {
		c.ConfirmTimeout = b.config.PublishTimeout
	}
	if g < entry.Volatile { // The group has a log and mirrors.
		c.Clustered, c.AckLinger = true, raftgroup.AckLinger
	}
	if g != entry.Topology && g < entry.Volatile {
		c.CommitDelay, c.ReadLease = b.config.CommitDelay, raftgroup.ReadLease
	}
	return c
}

// stores holds the persistent state of the durable groups.
type stores struct {
	entries     replicate.Log
	checkpoints raftgroup.CheckpointLog
	promises    *datadir.Promises // the last log position of each replica that this broker has dropped
	damaged     uint64            // replicate.Config.Damaged
}

// openRaft creates a durable group's raft node and checkpointer.
func (b *Broker) openRaft(l *raftgroup.Loop, g entry.GroupID, in stores, from raftgroup.CheckpointInfo) (*replicate.Node, *raftgroup.Checkpointer, error) {
	c := b.raft
	c.Group, c.Log, c.Promised = g, in.entries, in.promises.Of(g)
	c.Damaged, c.KeepPromise = in.damaged, func(end entry.Position) error { return in.promises.Keep(g, end) }
	c.ID, c.Voters, c.Copies = b.layout.ID(), b.layout.InitialVoters(g), len(b.layout.BrokersOf(g))
	c.Members, c.History, c.Applied = from.Members, from.History, from.At
	c.Notify, c.Logger = l.Notify, b.logger
	c.Transport, c.Feeder = b.cluster.Elections.NewRaftTransport(g), b.cluster.Transfers().NewFeeder(l, g, c.Log)
	// The topology group sends appends and commit indexes without delay, because each topology change
	// waits until all brokers have applied the change.
	c.PiggybackCommits, c.LazyAppends = g != entry.Topology, g != entry.Topology
	if g == entry.Topology {
		c.IsLandmark = topology.ChangesAdmissions
	}
	c.HasRoom = b.cluster.Sites.HasRoom
	c.IsSlow = func(id uint64) bool { return b.cluster.Health.IsSick(b.layout.Name(id)) }
	if b.beganAsStandby {
		c.CommitLimit = func() uint64 { return b.site.CommitLimit(g) }
	}
	var node *replicate.Node
	c.OnRecent = func() { raftgroup.ExpireRecent(l, node) }
	node, err := replicate.New(c)
	if err != nil {
		return nil, nil, fmt.Errorf("group %d: %w", g, err)
	}
	l.SetConsensus(raftgroup.Raft{Node: node})
	b.gateways.Get(g).Witness.SetReplica(c.ID, c.Log)
	checkpoints := raftgroup.NewCheckpointer(raftgroup.CheckpointConfig{
		Group: g, Node: node, Log: in.checkpoints, Logger: b.logger, Last: from.At, MinBytes: b.config.Machine.Scale.CheckpointBytes,
		AllPresent: func() bool { return b.cluster.Peers.ReachesAllOf(g) },
		// Every release must be able to read the topology's head, so that it can name the level of data that it refuses.
		KeepsHistory: g != entry.Topology,
		MayWrite:     func() bool { return g == entry.Topology || b.metadata.FormatLevel() >= topology.LowestLevel },
	})
	if err := b.cluster.Elections.AddGroup(l, checkpoints); err != nil {
		return nil, nil, fmt.Errorf("group %d: %w", g, err)
	}
	return node, checkpoints, nil
}

// newEndpoint returns the settings with which this broker reaches the others.
func (b *Broker) newEndpoint(source *certificates.Source, transition *backbone.Transition) *membership.Endpoint {
	c := b.config.backboneConfig(source)
	c.Transition = transition
	c.Answer = func(ctx context.Context, request []byte) []byte { return b.member.Answer(ctx, request) }
	c.Detours = func() bool { return b.metadata.FormatLevel() >= 1 } // A broker of level 0 would never answer, and stay unnoticed.
	if c.NATS != "" {
		c.Exceptions = membership.NewExceptions(b.config.dataDirectory(), c, func() *membership.Member { return b.member })
	}
	endpoint := membership.NewEndpoint(b.config.dataDirectory(), c)
	endpoint.AsStandby = b.config.Standby
	return endpoint
}

func (b *Broker) clusterConfig(layout *placement.Layout, endpoint *membership.Endpoint, pauses *pause.Detector, configured map[string]string) cluster.Config {
	c := b.config
	config := cluster.Config{
		Runtime: b.runtime(), Layout: layout, Data: c.dataDirectory(), Log: b.log, Syncs: &b.syncs, Addresses: b.listeners.Advertised(c.Cluster[c.Name]),
		BackboneSettings: endpoint.Config(), Connect: b.tuning.connect, Given: configured, StartsAlone: len(c.Cluster) == 0,
		Gateways: &b.gateways, Groups: &b.groups, Servers: &b.servers, Pause: pauses, Clock: b.clock, Broker: events{b}, AnswerSite: b.site.Answer,
		IsDiskNearlyFull: func() bool { return b.alarms.IsDiskNearlyFull() },
	}
	config.ReportReplicas = func() []byte { return b.recovery.Report() }
	if c.Machine.Bus == nil { // Simulated brokers share one process, and their time is virtual.
		config.CPUTime = cputime.Used
	}
	if b.beganAsStandby {
		config.Standby = b.site
	}
	return config
}

func (b *Broker) newMember(store *metadata.Store, replicas membership.Replicas, keep func(*memberlist.Members) error) *membership.Member {
	return membership.New(membership.Config{
		Life: b.life, Endpoint: b.endpoint, Layout: b.layout, Cluster: b.cluster, Metadata: store, Replicas: replicas, KeepMembers: keep,
		Gateways: &b.gateways, Groups: &b.groups, Servers: &b.servers, Logger: b.logger, MemoryQueueGrace: b.config.MemoryQueueGrace,
		OnTakeover: b.site.OnTakeover,
	})
}

// openGateways creates a gateway for each of the cluster's groups, local or remote, that has none yet.
// It also updates the number of voters in the existing gateways.
func (b *Broker) openGateways(m *memberlist.Members) {
	open := func(id entry.GroupID, voters int) {
		if w := b.gateways.Get(id); w != nil {
			w.SetVoters(voters)
			return
		}
		b.gateways.Put(id, gateway.NewClient(gateway.Config{
			Group: id, Session: b.session, Voters: voters, Self: b.config.Name, Local: &b.servers, Remote: b.cluster.Lanes,
			Timeout: b.config.PublishTimeout, Pause: b.pause, OnOwnership: b.recheckStale, RequestTick: b.earlyTick.signal,
			OnAccepted: b.cluster.NoteSession, Moves: &b.moves, Clock: b.clock, AfterFunc: b.tuning.afterFunc,
		}))
	}
	for id := range m.Groups {
		open(entry.GroupID(id), m.QuorumVoters(entry.GroupID(id)))
	}
	for i := range m.Brokers {
		open(placement.VolatileGroup(m.Brokers[i].Number), 1)
	}
}

func (b *Broker) makeTopology(loop raftgroup.Config, state *topology.State, observer metadata.Observer) {
	b.clusterAlarms = &clusterAlarms{name: b.config.Name, own: b.alarms, peers: b.cluster.Overview.Peers, sitsOut: b.cluster.Health.SitsOut}
	b.room = b.newRoom()
	b.metadata = metadata.New(metadata.Config{
		LoopConfig: loop, Layout: b.layout, Boot: base.RandomID(), AckQuorum: b.config.AckQuorum, MaxTopology: max(b.config.MemoryLimit/topologyShare, leastTopology), Gateways: &b.gateways, Groups: &b.groups,
		Moves: &b.moves, PlacesEvenly: b.config.QueuePlacement == placeEvenly,
		Cluster: b.cluster, Counters: b.counters, Observer: observer, Defaults: queueargs.Defaults{DeliveryLimit: uint32(b.config.DefaultDeliveryLimit)},
		Context: b.life.Context(), Spawn: b.life.Spawn, Logger: b.logger, MaxRetained: b.config.listeners().Protocols.MQTT.MaxRetained,
		OnUnrecorded: droppedCounter(b.registry, "history"), Room: b.room,
		Spares: func(ctx context.Context) map[string]figures.Spare { return b.http.Spares(ctx) },
	}, state)
	b.logins = &login.Checker{Topology: b.metadata.View, Backends: b.backends, Stopping: b.life.Context(), Log: b.logger, Replica: b.metadata}
	b.emitters = &emitters{registry: b.registry, shared: emit.Config{
		Runtime: b.runtime(), Gateways: &b.gateways, Alarm: b.room.Alarm, View: b.metadata.View, AwaitUnheld: b.metadata.AwaitUnheld,
	}}
	b.openEventExchange()
	b.metadata.Audit(b.session)
	b.servers.Put(entry.Topology, b.metadata.Server())
	b.deadLetters = b.newDeadLetters()
}

// openMemoryGroup creates a group whose queues are in memory.
func (b *Broker) openMemoryGroup(id entry.GroupID, loop raftgroup.Config) {
	l, order := b.newGroupLoop(id, loop), raftgroup.NewMemoryLog()
	l.SetConsensus(order)
	if id == b.metadata.MemoryGroup() {
		b.memoryLog = order
	}
	b.addGroup(queuegroup.Config{
		ID: id, Loop: l, State: queue.NewMachine(), OnLost: b.queuesLost,
		Bodies: replica.MemoryBodies{Log: order}, Thinner: b.newThinner(id, thinning.InMemory{Log: order}),
	})
}

func (b *Broker) newThinner(id entry.GroupID, store thinning.Store) *thinning.Thinner {
	return thinning.New(thinning.Config{
		Store: store, PassBytes: b.config.Machine.Scale.ThinBytes, Context: b.life.Context(), Spawn: b.life.Spawn,
		OnError: func(err error) {
			b.logger.Error("can't free the space of consumed messages", "group", id, "err", err)
		},
	})
}

// newGroupLoop creates the loop of a queue group, and the server that answers the group's gateways.
func (b *Broker) newGroupLoop(id entry.GroupID, config raftgroup.Config) *raftgroup.Loop {
	l := raftgroup.New(config)
	server := gateway.NewServer(l, id, b.cluster.Peers.Serving)
	server.SetGrace(b.config.UnackedGrace)
	b.servers.Put(id, server)
	return l
}

// addGroup fills in the remaining fields of c. It then creates and registers the queue group.
func (b *Broker) addGroup(c queuegroup.Config) *queuegroup.Group {
	id := c.ID
	c.Server, c.OnFreed = b.servers.Get(id), b.config.OnFreed
	if c.Node != nil {
		c.Cluster, c.Gateway = groupCluster{b.cluster.Lanes, b.cluster.Elections}, b.gateways.Get(id)
	}
	c.Metadata, c.DeadLetters, c.Clock, c.Counters = b.metadata.ForGroups(), b.deadLetters, b.clock, b.counters
	c.AnnounceLead = func(term uint64) { b.gateways.Get(id).SetLeader(b.config.Name, term) }
	c.MayHaveClients = b.cluster.Overview.MayHaveClients
	c.Tap, c.Spawn, c.Room = &b.tap, b.life.Spawn, b.room
	c.IsEnding = func() bool { return b.life.Failure() != nil || b.life.Context().Err() != nil }
	if b.config.MemoryLimit > 0 {
		c.MaxPending = func() int64 { return b.config.MemoryLimit / pendingShare / int64(max(b.layout.MostReplicas(), 1)) }
	}
	c.Inherited = b.layout.Members().Inherited(id)
	if b.beganAsStandby {
		c.KeepsFormerState = func() bool { return b.site.HasSaved(id) }
	}
	g := queuegroup.New(c)
	b.groups.Put(id, g)
	return g
}

func (b *Broker) newDeadLetters() *deadletter.Worker {
	return deadletter.New(deadletter.Config{
		View: b.metadata.View, Refresh: b.metadata.Refresh, MayLag: b.metadata.MayLag, Gateway: b.gateways.Get, Room: b.room,
		Bodies: b.bodies.Reader(b.life.Context(), new(slots.Slot)), Now: b.clock.Date, Logger: b.logger, Tap: &b.tap,
		CopyToMissed: b.newMessages().KeepCopying,
	})
}

// groupCluster implements queuegroup.Cluster.
type groupCluster struct {
	*lanes.Lanes
	*leaders.Elections
}
