package broker

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/pause"
	"github.com/mirrormq/mirrormq/internal/slots"
	"github.com/mirrormq/mirrormq/internal/topology"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// The topology may use 1/topologyShare of Config.MemoryLimit, but at least leastTopology bytes.
const (
	topologyShare = 4
	leastTopology = 16 << 20
)

// loopConfig returns the configuration of a group's loop. name appears in log lines.
func (b *Broker) loopConfig(g entry.GroupID, name string) raftgroup.Config {
	c := raftgroup.Config{Name: name, Logger: b.logger, OnFailure: b.fail}
	if g != entry.Topology {
		c.ConfirmTimeout = b.config.PublishTimeout
	}
	if g < entry.Volatile { // It has a log, and mirrors.
		c.Clustered, c.AckLinger = true, raftgroup.AckLinger
	}
	if g != entry.Topology && g < entry.Volatile {
		c.CommitDelay = b.config.CommitDelay
	}
	return c
}

// groupLog holds the views of the log that a group's raft node and checkpointer use.
type groupLog struct {
	entries     replicate.Log
	checkpoints raftgroup.CheckpointLog
}

func (b *Broker) groupLog() groupLog { return groupLog{raftgroup.Storage{Log: b.log}, b.log} }

// openRaft creates a durable group's raft node and checkpointer.
func (b *Broker) openRaft(l *raftgroup.Loop, g entry.GroupID, log groupLog, from raftgroup.CheckpointInfo) (*replicate.Node, *raftgroup.Checkpointer, error) {
	config := replicate.Config{
		Group: g, ID: b.layout.ID(), Promised: b.promises.Of(g), Voters: b.layout.InitialVoters(g), Copies: len(b.layout.BrokersOf(g)), Members: from.Members, Log: log.entries, Notify: l.Notify,
		Applied: from.At, Logger: b.logger,
		// The topology sends at once, because each change waits until all brokers have applied it.
		PiggybackCommits: g != entry.Topology, LazyAppends: g != entry.Topology,
		RetainReachable: b.keeps.live, RetainUnreachable: b.keeps.absent, RetainFollower: b.keeps.tail,
	}
	if b.cluster != nil {
		config.Transport, config.Feeder = b.cluster.NewRaftTransport(g), b.cluster.Transfers().NewFeeder(l, g, log.entries)
	}
	var node *replicate.Node
	b.keepRecent(l, &config, func() *replicate.Node { return node })
	node, err := replicate.New(config)
	if err != nil {
		return nil, nil, fmt.Errorf("group %d: %w", g, err)
	}
	l.SetConsensus(raftgroup.Raft{Node: node})
	keep := raftgroup.NewCheckpointer(raftgroup.CheckpointConfig{Group: g, Node: node, Log: log.checkpoints, Logger: b.logger, Last: from.At})
	if b.cluster != nil {
		if err := b.cluster.AddGroup(l, keep); err != nil {
			return nil, nil, fmt.Errorf("group %d: %w", g, err)
		}
	}
	return node, keep, nil
}

func (b *Broker) openCluster() (err error) {
	if secret := b.config.ClusterSecret; secret != "" && len(secret) < MinClusterSecret && b.config.NATS == "" {
		b.logger.Warn("the cluster's secret is short: an eavesdropper on the brokers' traffic could guess it",
			"characters", len(secret), "better", MinClusterSecret)
	}
	b.pause = pause.New(time.Now)
	b.cluster, err = cluster.New(b.clusterConfig())
	return err
}

func (b *Broker) joinCluster(ctx context.Context) error {
	b.waitsFor("this broker has yet to listen for the others")
	err := b.cluster.Start(ctx)
	if err == nil {
		b.joined.Store(b.cluster)
	}
	if err == nil && !b.cluster.Alone() {
		b.spawn(func() { b.watchRemoval(b.askWhetherRemoved) })
		b.spawn(b.warnOfLoopback)
	}
	return err
}

// linkConfig says how to reach the other brokers.
func (b *Broker) linkConfig() backbone.Config {
	c := b.config
	if o := b.opened.Load(); o != nil {
		c.Cluster, c.Backbone, c.ClusterSecret = map[string]string{c.Name: o.Backbone}, o.Backbone, o.Secret
	}
	return backbone.Config{
		Name: c.Name, Peers: c.Cluster, Listen: c.Backbone, Secret: c.ClusterSecret, NextSecret: b.loadNextSecret, TLS: b.clusterCertificates, NATS: c.NATS,
		MaxMessage: int(c.MaxMessageSize) + 64<<20, Logger: b.logger, Answer: b.answerJoin,
		Detours: func() bool { return b.metadata.FormatLevel() >= 1 },
	}
}

func (b *Broker) clusterConfig() cluster.Config {
	c := b.config
	return cluster.Config{
		Runtime: b.runtime(), Layout: b.layout, Data: c.Data, Log: b.log, Addresses: advertised(c, b.amqpListener, b.amqpsListener),
		Link: b.linkConfig(), Given: b.given, StartsAlone: len(c.Cluster) == 0,
		Gateways: &b.gateways, Groups: &b.groups, Servers: &b.servers, Pause: b.pause,
		SmallestQuorum: func(g entry.GroupID) int { return b.metadata.SmallestQuorum(g) },
		Ready:          b.ready.Load, Fail: b.fail,
		Answer:     b.http.Answer,
		OnAlarm:    b.block,
		Use:        b.limitedUse,
		OnPeerUp:   func() { b.metadata.Announce() },
		OnSettled:  func(g entry.GroupID, at []uint64) { b.metadata.Settled(g, at) },
		OnPeerDown: func(name string) { b.spawn(func() { b.deleteMemoryQueues(name) }) },
	}
}

// openGateways creates the missing gateways to the cluster's groups, local or remote, and updates
// the number of voters in the existing ones.
func (b *Broker) openGateways(m *topology.Members) {
	open := func(id entry.GroupID, voters int) {
		if w := b.gateways.Get(id); w != nil {
			w.SetVoters(voters)
			return
		}
		b.gateways.Put(id, gateway.NewClient(gateway.Config{
			Group: id, Session: b.session, Voters: voters, Self: b.config.Name, Local: &b.servers, Remote: b.cluster,
			Timeout: b.config.PublishTimeout, Pause: b.pause, OnOwnership: b.recheckStale, RequestTick: b.hurryGateways,
		}))
	}
	for id := range m.Groups {
		open(entry.GroupID(id), len(m.Groups[id].Brokers))
	}
	for i := range m.Brokers {
		open(cluster.VolatileGroup(m.Brokers[i].Number), 1)
	}
}

func (b *Broker) openTopology() error {
	state, from, err := raftgroup.Restore(b.log, entry.Topology, topology.New, topology.Restore)
	if err != nil {
		return err
	}
	b.makeTopology(b.loopConfig(entry.Topology, "topology"), state)
	node, checkpoints, err := b.openRaft(b.metadata.Loop(), entry.Topology, b.groupLog(), from)
	if err != nil {
		return err
	}
	b.metadata.Join(node, checkpoints, b.log)
	return nil
}

func (b *Broker) makeTopology(loop raftgroup.Config, state *topology.State) {
	b.metadata = metadata.New(metadata.Config{
		LoopConfig: loop, Layout: b.layout, Boot: b.boot, AckQuorum: b.config.AckQuorum, MaxTopology: max(b.config.MemoryLimit/topologyShare, leastTopology), Gateways: &b.gateways, Groups: &b.groups,
		Living: b.living, Cluster: b.cluster, Counters: b.counters, OnDeleted: b.closeOrphans, OnMembers: b.setMembers, OnMoved: b.queuesMoved,
		Context: b.context, Spawn: b.spawn, Logger: b.logger,
	}, state)
	b.servers.Put(entry.Topology, b.metadata.Server())
	b.deadLetters, b.mover = b.newDeadLetters(), b.newMover()
}

func (b *Broker) openGroup(id entry.GroupID) error {
	state, from, err := raftgroup.Restore(b.log, id, queue.NewMachine, queue.Restore)
	if err != nil {
		return err
	}
	l := b.newGroupLoop(id, b.loopConfig(id, fmt.Sprintf("queues-%d", id)))
	node, keep, err := b.openRaft(l, id, b.groupLog(), from)
	if err != nil {
		return err
	}
	b.addGroup(queuegroup.Config{
		ID: id, Loop: l, State: state, Node: node, Checkpoints: keep,
		Bodies: queuegroup.LogBodies{Log: b.log, Group: id, Ring: node.Ring()},
	})
	return nil
}

// openMemoryGroup makes a group whose queues are in memory.
func (b *Broker) openMemoryGroup(id entry.GroupID, loop raftgroup.Config) {
	l, order := b.newGroupLoop(id, loop), raftgroup.NewMemoryLog()
	l.SetConsensus(order)
	b.addGroup(queuegroup.Config{ID: id, Loop: l, State: queue.NewMachine(), Bodies: queuegroup.MemoryBodies{Log: order}})
}

// newGroupLoop makes the loop of a queue group, and the server of its gateways.
func (b *Broker) newGroupLoop(id entry.GroupID, config raftgroup.Config) *raftgroup.Loop {
	l := raftgroup.New(config)
	b.servers.Put(id, gateway.NewServer(l, id, b.serving))
	return l
}

// addGroup completes c, and creates and registers the queue group.
func (b *Broker) addGroup(c queuegroup.Config) *queuegroup.Group {
	id := c.ID
	c.Server = b.servers.Get(id)
	if c.Node != nil {
		c.Cluster = b.cluster
	}
	c.Metadata, c.DeadLetters, c.Clock, c.Counters = b.metadata, b.deadLetters, b.config.Clock, b.counters
	c.AnnounceLead = func(term uint64) { b.gateways.Get(id).SetLeader(b.config.Name, term) }
	g := queuegroup.New(c)
	b.groups.Put(id, g)
	return g
}

// openGroups restores all groups from the log. Nothing runs yet.
func (b *Broker) openGroups(ctx context.Context) (err error) {
	if len(b.config.Join) > 0 && len(b.config.Cluster) == 0 {
		if err := b.join(ctx); err != nil {
			return err
		}
	}
	logged := -1
	if have := b.log.Groups(); len(have) > 0 {
		logged = int(have[len(have)-1])
	}
	if b.layout, err = cluster.OpenLayout(b.config.Data, b.config.layout(), b.log.Incarnation(), logged, b.logger); err != nil {
		return err
	}
	b.members = cluster.NewMembersKeeper(b.config.Data, b.layout)
	if b.promises, err = cluster.OpenPromises(b.config.Data); err != nil {
		return err
	}
	if n, _ := strconv.Atoi(b.config.AckQuorum); n > b.layout.Copies() {
		return aboveCopies(n, b.layout.Copies())
	}
	if err := b.openCluster(); err != nil {
		return err
	}
	b.openBodies()
	b.openGateways(b.layout.Members())
	if err := b.openTopology(); err != nil {
		return err
	}
	if m := b.metadata.Members(); m != nil { // After a crash the members in the data directory may be stale.
		b.setMembers(m)
	}
	left := b.log.Groups()
	for id := range b.layout.QueueGroups() {
		if !b.layout.HasCopy(b.config.Name, id) && !slices.Contains(left, id) { // A leftover copy is opened now and dropped later.
			continue
		}
		if err := b.openGroup(id); err != nil {
			return err
		}
	}
	volatile := b.layout.VolatileGroup(b.config.Name)
	b.openMemoryGroup(volatile, b.loopConfig(volatile, "volatile"))
	return nil
}

func aboveCopies(quorum, copies int) error {
	return fmt.Errorf("ack quorum %d: above the %d copies of each queue", quorum, copies)
}

func (b *Broker) openLog() error {
	policy, err := fsyncPolicy(b.config.Fsync)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(b.config.Data, 0o700); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	b.log, err = log.Open(filepath.Join(b.config.Data, "log"), log.Options{
		Fsync: policy, FsyncInterval: b.config.FsyncInterval, Logger: b.logger, Observe: b.metrics.ObserveFsync,
	})
	if err != nil {
		return err
	}
	return nil
}

func (b *Broker) newDeadLetters() *deadletter.Worker {
	return deadletter.New(deadletter.Config{
		View: b.metadata.View, Refresh: b.metadata.Learn, Gateway: func(id entry.GroupID) *gateway.Client { return b.gateways.Get(id) },
		Bodies: b.bodies.Reader(b.context, new(slots.Slot)), Now: b.config.Clock, Logger: b.logger,
	})
}

// openBodies sets the source of message bodies. It uses the cluster's source if there is a cluster.
func (b *Broker) openBodies() {
	if b.cluster != nil {
		b.bodies = b.cluster.Bodies()
	} else {
		b.bodies = bodies.New(bodies.Config{Runtime: b.runtime(), Groups: &b.groups, Gateways: &b.gateways})
	}
}

// runtime returns the services that all parts of the broker share.
func (b *Broker) runtime() base.Runtime {
	return base.Runtime{Context: b.context, Spawn: b.spawn, ReadFailed: b.readFailed, Logger: b.logger}
}
