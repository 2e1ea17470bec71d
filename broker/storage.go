package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/metrics"
	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/health"
	"github.com/mirrormq/mirrormq/broker/internal/node/membership"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/node/recovery"
	"github.com/mirrormq/mirrormq/broker/internal/storage/damage"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/thinning"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// openLog opens the broker's log. It creates the data directory if it is absent.
func (c Config) openLog(registry *metrics.Registry, syncs *health.Syncs, suspects *damage.Suspects) (*log.Log, error) {
	if err := c.files().MkdirAll(c.Data, 0o700); err != nil {
		return nil, setting.Errorf("data", "data directory: %w", err)
	}
	if err := c.dataDirectory().MakePrivate(); err != nil {
		c.Logger.Warn("other users may be able to read the messages: give the data directory to the broker's user", "err", err)
	}
	observe := func(fsync time.Duration, bytes int) {
		registry.ObserveFsync(fsync, bytes)
		syncs.Observe(fsync, bytes)
	}
	return log.Open(c.logDirectory(), log.Options{
		Fsync: fsyncPolicies[c.Fsync], FsyncInterval: c.FsyncInterval, Logger: c.Logger,
		Observe: observe, ObserveWrite: syncs.ObserveWrite,
		OnDamage: suspects.Add, Mark: queue.MarkBatch, Alone: datadir.IsStandalone(c.dataDirectory()),
		MustExist: !datadir.IsNew(c.dataDirectory()), // The layout is written after the log.
		Files:     c.files(), SegmentBytes: c.Machine.Scale.SegmentBytes, SlackBytes: c.Machine.Scale.SlackBytes,
	})
}

// openLayout reads the cluster's members from the data directory. A new broker with Config.Join
// first joins its cluster.
func (b *Broker) openLayout(ctx context.Context, endpoint *membership.Endpoint, store *log.Log) (*placement.Layout, error) {
	if err := b.config.dataDirectory().Repair(b.logger); err != nil {
		return nil, setting.AboutFlag("data", err)
	}
	if err := b.founder.enterCluster(ctx, endpoint); err != nil {
		return nil, err
	}
	lastGroup := -1
	if logged := store.Groups(); len(logged) > 0 {
		lastGroup = int(logged[len(logged)-1])
	}
	layout, err := datadir.OpenLayout(b.config.dataDirectory(), b.config.layout(), store.Incarnation(), lastGroup, b.logger)
	if err != nil {
		return nil, setting.AboutFlag("data", err)
	}
	return layout, b.config.validateReplicas(layout.Replicas())
}

// trustShadows lets the shadows of the data directory's small files count, once the format level allows it.
func (b *Broker) trustShadows(ctx context.Context) {
	if b.metadata.AwaitFormatLevel(ctx, topology.LowestLevel) != nil {
		return // The broker stops.
	}
	if err := b.config.dataDirectory().TrustShadows(); err != nil {
		b.logger.Error("can't protect the data directory's small files until the next start", "err", err)
	}
}

// openGroups restores all groups from the log, and creates b.member, which manages them. It starts
// none of them.
func (b *Broker) openGroups(layout *placement.Layout, store *log.Log) error {
	promises, err := datadir.OpenPromises(b.config.dataDirectory())
	if err != nil {
		return err
	}
	b.mender = newMender(b, store)
	hasHoles := len(store.Holes()) > 0
	if err := checkDisks(b, store); err != nil {
		return err
	}
	entries := damage.RaftLog{EarlyLog: raftgroup.Storage{Log: store}, Mender: b.mender}
	replicas := diskReplicas{b, store, stores{entries: entries, checkpoints: store, promises: promises}}
	if b.tuning.wrapLog != nil {
		replicas.entries = b.tuning.wrapLog(entries)
	}
	b.openGateways(layout.Members())
	if err := replicas.openTopology(); err != nil {
		return err
	}
	b.member = b.newMember(b.metadata, replicas, datadir.NewMembersKeeper(b.config.dataDirectory(), layout).Keep)
	b.recovery = recovery.New(recovery.Config{
		Runtime: b.runtime(), Cluster: b.cluster, Metadata: b.metadata, Data: b.config.dataDirectory(), Log: store, Promises: promises,
		Lag: func(g entry.GroupID) time.Duration { return b.clock.Group(g).Lag() },
	})
	b.member.Recoveries = b.recovery.Takeovers
	if m := b.metadata.Members(); m != nil { // After a crash, the data directory's list of members may be stale.
		events{b}.OnMembers(m)
	}
	logged := store.Groups()
	for id := range layout.QueueGroups() {
		// This broker has begun such a group anew, before it learned that it had lost its data.
		if b.cluster.Replacements.AwaitsReplace() && layout.FoundsAlone(id) && slices.Contains(logged, id) {
			if err := store.Forget(id); err != nil {
				return err
			}
		}
		if layout.WantsReplica(id) || slices.Contains(logged, id) { // A leftover replica is opened now and dropped later.
			if err := replicas.Open(id); err != nil {
				return err
			}
		}
	}
	if err := damage.EndConsent(b.config.files(), b.config.Data); err != nil {
		return err
	}
	volatile := layout.VolatileGroup(b.config.Name)
	b.openMemoryGroup(volatile, b.loopConfig(volatile, "volatile"))
	if hasHoles {
		return store.ForgetHoles()
	}
	return nil
}

// hasStreamFiles reports whether the data directory has ever held a stream's message.
func (b *Broker) hasStreamFiles() bool {
	_, err := b.config.files().Stat(streamfiles.Root(b.config.Data))
	return err == nil
}

// flushStreams waits until the streams' files have all applied entries, as far as the disk has room.
func (b *Broker) flushStreams() error {
	for _, g := range b.groups.All() {
		if g.Streams() == nil {
			continue
		}
		if err := g.Streams().Flush(); err != nil && !errors.Is(err, streamfiles.ErrNoRoom) {
			return err
		}
	}
	return nil
}

// diskReplicas implements membership.Copies with the broker's log.
type diskReplicas struct {
	broker *Broker
	log    *log.Log
	stores
}

func (d diskReplicas) openTopology() error {
	state, from, err := raftgroup.Restore(d.log, entry.Topology, topology.New, topology.Restore)
	if err != nil {
		return err
	}
	b := d.broker
	b.makeTopology(b.loopConfig(entry.Topology, "topology"), state, events{b})
	node, checkpoints, err := d.openReplica(b.metadata.Loop(), entry.Topology, from)
	if err != nil {
		return err
	}
	b.metadata.Join(node, checkpoints, d.log)
	return nil
}

func (d diskReplicas) Open(id entry.GroupID) error {
	state, from, err := raftgroup.Restore(d.log, id, queue.NewMachine, queue.Restore)
	if err != nil {
		return err
	}
	b := d.broker
	config := streamfiles.Config{
		Files: b.config.files(), Data: b.config.Data, Group: id, Logger: b.logger, Fetch: b.bodies.FetchChunks, OnFailure: b.life.Fail,
		Probe: b.bodies.ProbeReplicas, OnDamage: func() { b.counters.StreamDamage.Add(1) }, OpenFiles: b.streamFiles,
		Replay: damage.ReplayStreams(d.log, id), MayMark: func() bool { return b.metadata.FormatLevel() >= topology.MendLevel },
		HasRoom: func(bytes int64) bool { return b.alarms.DiskRoom() >= bytes+b.alarms.Resources().DiskFreeLimit },
	}
	lists := state.Streams().Segments()
	if d.startsAlone(id) {
		if err := damage.CheckStreams(d.log, config, lists); err != nil {
			return err
		}
	}
	streams, err := streamfiles.Open(config, lists, state.Applied())
	if err != nil {
		return err
	}
	removed, err := d.salvage(id, state, streams, &from)
	if err != nil {
		streams.Close()
		return err
	}
	loop := b.loopConfig(id, fmt.Sprintf("queues-%d", id))
	loop.InDoubt = func() bool { return b.recovery.Doubt.Covers(id) }
	l := b.newGroupLoop(id, loop)
	node, checkpoints, err := d.openReplica(l, id, from)
	if err != nil {
		return err
	}
	g := b.addGroup(queuegroup.Config{
		ID: id, Loop: l, State: state, Node: node, Checkpoints: checkpoints, Streams: streams,
		Bodies:  replica.LogBodies{Log: d.log, Group: id, Ring: node.Ring()},
		Thinner: b.newThinner(id, thinning.InLog{Log: d.log, Group: id, IsShortOfSpace: b.isShortOfSpace}),
	})
	g.CountSalvaged(removed)
	return nil
}

func (diskReplicas) Run(l *raftgroup.Loop) { go l.Run() }

func (d diskReplicas) Forget(id entry.GroupID, reached entry.Position) error {
	if _, last, _ := d.log.Bounds(id); reached.Compare(last) < 0 { // The replica hides a damaged end.
		reached = last
	}
	if err := d.promises.Keep(id, reached); err != nil {
		return err
	}
	if err := d.log.Forget(id); err != nil {
		return err
	}
	return streamfiles.RemoveGroup(streamfiles.Config{Files: d.broker.config.files(), Data: d.broker.config.Data, Group: id})
}

// VerifyStreams checks a stopped broker's stream files against the checkpoints that log.Verify has found.
func VerifyStreams(data string, states []log.State) (streamfiles.Report, error) {
	if err := damage.CheckVolumes(files.OS, data); err != nil {
		return streamfiles.Report{}, err
	}
	return queuegroup.VerifyStreams(data, states)
}

func (b *Broker) isShortOfSpace() bool { return b.alarms.Resources().DiskAlarm }
