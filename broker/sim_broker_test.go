package broker

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/alarms"
	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/node/recovery"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/listeners"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// simBroker is a broker and its data. It outlives each run of the broker (see simProcess).
type simBroker struct {
	s           *simulation
	name        string
	incarnation int
	disk        *simDisk
	// files holds simData: incoming checkpoints, the peers' incarnations, and streams. A real system call would let
	// the runtime run other goroutines, at a moment that the seed doesn't decide.
	files   *memdisk.Mount
	members *memberlist.Members // the members known to the broker's last process; nil before format level 1
	// The flag "founder" marks an initial member, and "joins" marks a broker that joins the running
	// cluster. The flag "asks" is set while that broker's join request is pending.
	founder, joins, asks bool
	promises             *datadir.Promises
	process              *simProcess // nil while the broker is down
	// upgraded is true if the broker can read formats that the previous release can't.
	upgraded bool
	// The field "disturbed" is when this broker was last lost, paused or partitioned. Such an event lets other
	// brokers reassign this broker's deliveries. The field "bumpy" is when a link last lost a message.
	// Such a loss must be harmless unless the leader changes.
	disturbed, bumpy time.Duration
}

// simProcess is one run of a broker, from its start to its exit. It runs the real code with a
// simulated disk, network and clients.
type simProcess struct {
	channels, consumers uint64 // counters for the ids of the clients' channels and consumers
	s                   *simulation
	of                  *simBroker
	epoch, incarnation  uint64
	started             time.Duration
	broker              *Broker
	groups              map[entry.GroupID]*queuegroup.Group // the replicated queue groups
	bodies              map[entry.GroupID]*simBodies
	backbone            *simBackbone
	loops               []*simLoop

	up    map[string]bool          // whether each peer is reachable
	heard map[string]uint64        // each peer's last known epoch
	last  map[string]time.Duration // when each peer was last heard

	paused, stopping, ready, dead bool
	since, went                   time.Duration // start and end of the process's last pause
	pausedFor                     time.Duration // the sum of its pauses that have ended
	confirmed, delivered          time.Duration // when the process's clients last got a confirm and a delivery
	stalled                       []func()      // events deferred until the pause ends
	unsent                        []func()      // sends deferred until the pause ends; they run before the deferred events
	// files has an entry for each checkpoint that is being written.
	files map[chan error]struct{}
}

// simLoop drives one loop.
type simLoop struct {
	*raftgroup.Loop
	scheduled bool
	ended     bool
}

// simData is each broker's data directory.
const simData = "/data"

func newSimBroker(s *simulation, name string) *simBroker {
	founder := len(s.brokers) < s.plan.founders
	b := &simBroker{s: s, name: name, founder: founder, joins: !founder}
	b.empty()
	return b
}

// empty gives the broker an empty data directory.
func (b *simBroker) empty() {
	s := b.s
	s.incarnations++
	b.incarnation, b.members = s.incarnations, nil
	b.disk, b.promises = newSimDisk(s, b), new(datadir.Promises)
	b.files = memdisk.New(0).Mount()
	if err := b.files.MkdirAll(simData, 0o700); err != nil {
		s.fatalf("making the data directory of %s: %v", b.name, err)
	}
}

// recordIncarnations writes the first incarnation of each broker into the data directory, unless
// the directory already has an incarnation for that broker. The incarnation of a broker that joined
// later is stored in the topology.
func (b *simBroker) recordIncarnations() error {
	incarnations := make(map[string]uint64)
	for i, other := range b.s.brokers {
		incarnations[other.name] = uint64(i + 1)
	}
	path := filepath.Join(simData, "peers.json")
	content, err := files.ReadFile(b.files, path)
	if err == nil {
		err = json.Unmarshal(content, &incarnations)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if content, err = json.Marshal(incarnations); err != nil {
		return err
	}
	return files.WriteFile(b.files, path, content, 0o600)
}

func (s *simulation) broker(name string) *simBroker {
	return s.brokers[slices.IndexFunc(s.brokers, func(b *simBroker) bool { return b.name == name })]
}

// died reports whether a broker's process has died recently.
func (s *simulation) died(name string) bool {
	b := s.broker(name)
	return b.process == nil || s.now-b.process.started < 2*simSilence
}

// stood reports whether a broker's process is paused, or was paused recently.
func (s *simulation) stood(name string) bool {
	p := s.broker(name).process
	return p != nil && (p.paused || (p.went > 0 && s.now-p.went < 2*simSilence))
}

// open wires a broker as Start does, but with the simulated parts.
func (p *simProcess) open() error {
	s := p.s
	names := make(map[string]string)
	for _, b := range s.brokers {
		if b.founder {
			names[b.name] = b.name
		}
	}
	b := newBroker(context.Background(), Config{
		Name: p.of.name, Data: simData, Cluster: names, Groups: s.plan.groups, Copies: s.plan.replicas, AckQuorum: s.plan.usual,
		QueuePlacement: placeEvenly, PublishTimeout: s.plan.timeout, Clock: time.Now, Logger: s.logger.With("broker", p.of.name),
		Founders: foundersMajority, // This simulation has no founding. The rule only gives a list of one its layout from the start.
		Machine: Machine{Files: p.of.files, Scale: Scale{
			CheckpointBytes: s.plan.checkpoint, RetainBytes: s.plan.keep, RetainReachableBytes: s.plan.keep,
			RecentBytes: 32 << 10, // This is too small to cache all entries.
		}},
	}, tuning{afterFunc: p.later})
	p.broker, b.alarms = b, alarms.New(alarms.Config{}) // The monitor has no limits, and never runs.
	b.layout = placement.NewLayout(b.config.layout(), p.of.members, 0)
	b.listeners, b.endpoint, b.pause = new(listeners.Set), b.newEndpoint(nil, nil), pause.New(time.Now)
	config := b.clusterConfig(b.layout, b.endpoint, b.pause, nil)
	config.Log, config.Jitter = simClusterLog{b.log, p.of.disk}, s.random.Float64
	config.StartsAlone = len(s.brokers) == 1
	config.Connect = func(_ context.Context, c backbone.Config) (lanes.Backbone, error) {
		p.backbone.begin(c)
		return p.backbone, nil
	}
	err := p.of.recordIncarnations()
	if err != nil {
		return err
	}
	if b.cluster, err = cluster.New(config); err != nil {
		return err
	}
	p.backbone = newSimBackbone(s.network, p)
	if err := b.cluster.Start(context.Background()); err != nil {
		return err
	}
	b.life.SetCluster(b.cluster)
	b.bodies = b.cluster.Bodies()
	b.openGateways(b.layout.Members())
	return p.openGroups()
}

func (p *simProcess) openGroups() error {
	s, b, log := p.s, p.broker, stores{entries: simGroupLog{p.of.disk}, checkpoints: simCheckpoints{p}, promises: p.of.promises}
	state, from, err := restoreSim(p, entry.Topology, topology.New, topology.Restore)
	if err != nil {
		return err
	}
	b.makeTopology(p.loopConfig(entry.Topology), state, simObserver{events{b}, p})
	b.metadata.Relocator.Spares = nil // These brokers have no HTTP API, and their disks never fill.
	b.member = b.newMember(b.metadata, simReplicas{p, log}, p.keepMembers)
	b.recovery = recovery.New(recovery.Config{Runtime: b.runtime(), Cluster: b.cluster, Metadata: b.metadata})
	p.drive(b.metadata.Loop())
	node, checkpoints, err := b.openRaft(b.metadata.Loop(), entry.Topology, log, from)
	if err != nil {
		return err
	}
	b.metadata.Join(node, checkpoints, simTopologyEntries{p.of.disk})

	if m := b.metadata.Members(); m != nil {
		events{b}.OnMembers(m)
	}
	for id := range s.groups() {
		if left := simLogOf(p.of.disk.seen, id).last().Index > 0; !left && !b.layout.HasReplica(p.of.name, id) {
			continue
		}
		if err := p.openGroup(id, log); err != nil {
			return err
		}
	}
	volatile := b.layout.VolatileGroup(p.of.name)
	b.openMemoryGroup(volatile, p.loopConfig(volatile))
	p.drive(b.groups.Get(volatile).Loop())
	return nil
}

func (p *simProcess) openGroup(id entry.GroupID, log stores) error {
	b := p.broker
	machine, from, err := restoreSim(p, id, queue.NewMachine, queue.Restore)
	if err != nil {
		return err
	}
	streams := p.openStreams(id, machine)
	l := b.newGroupLoop(id, p.loopConfig(id))
	p.drive(l)
	node, keep, err := b.openRaft(l, id, log, from)
	if err != nil {
		return err
	}
	p.bodies[id] = &simBodies{process: p, group: id, ring: node.Ring()}
	g := b.addGroup(queuegroup.Config{ID: id, Loop: l, State: machine, Node: node, Checkpoints: keep, Streams: streams, Bodies: p.bodies[id]})
	p.groups[id] = g
	l.SetMachine(&simMachine{Group: g, p: p, model: p.s.model.groups[id]})
	return nil
}

// restoreSim is raftgroup.Restore for the simulated disk.
func restoreSim[T any](p *simProcess, g entry.GroupID, fresh func() T, read func(io.Reader) (T, error)) (T, raftgroup.CheckpointInfo, error) {
	l := simLogOf(p.of.disk.seen, g)
	if l.checkpoint == nil {
		return fresh(), raftgroup.CheckpointInfo{}, nil
	}
	var none T
	head, in, err := raftgroup.ReadHead(bytes.NewReader(l.checkpoint))
	if err != nil {
		return none, raftgroup.CheckpointInfo{}, err
	}
	state, err := read(in)
	return state, raftgroup.CheckpointInfo{At: l.floor, Head: head}, err
}

// loopConfig adapts the broker's loop configuration to virtual time.
func (p *simProcess) loopConfig(id entry.GroupID) raftgroup.Config {
	c := p.broker.loopConfig(id, fmt.Sprintf("group %d", id))
	if lease := p.s.plan.readLease; lease > 0 && c.ReadLease > 0 {
		c.ReadLease = lease
	}
	c.AfterFunc = p.afterFunc
	if id < entry.Volatile {
		c.AckLinger = p.s.plan.linger
	}
	return c
}

// drive registers a loop, so that the simulation runs the loop's rounds.
func (p *simProcess) drive(l *raftgroup.Loop) {
	p.loops = append(p.loops, &simLoop{Loop: l})
}

// simClusterLog is the log as the cluster sees it. It reports the simulated disk's pending writes.
type simClusterLog struct {
	*log.Log
	disk *simDisk
}

func (l simClusterLog) Bounds(g entry.GroupID) (first, last entry.Position, ok bool) {
	first, last = simGroupLog{l.disk}.Bounds(g)
	return first, last, last.Index > 0
}

func (l simClusterLog) Pending() (time.Time, time.Duration, bool) { return l.disk.pending() }

// afterFunc is like later, but the returned function cancels the event.
func (p *simProcess) afterFunc(d time.Duration, do func()) (stop func() bool) {
	stopped := false
	p.later(d, func() {
		if !stopped {
			do()
		}
	})
	return func() bool {
		stopped = true
		return true
	}
}

// handle runs the callback on this process now, or once the process is no longer paused.
func (p *simProcess) handle(do func()) {
	switch {
	case p.dead:
	case p.paused:
		p.stalled = append(p.stalled, do)
	default:
		do()
		p.rouse()
	}
}

// later runs the callback on this process after the delay d.
func (p *simProcess) later(d time.Duration, do func()) { p.s.after(d, func() { p.handle(do) }) }

// every runs the callback repeatedly, at intervals of d.
func (p *simProcess) every(d time.Duration, do func()) {
	var again func()
	again = func() {
		do()
		p.later(d, again)
	}
	p.later(p.s.between(0, d), again)
}

// rouse schedules a round of each loop that was woken.
func (p *simProcess) rouse() {
	for _, l := range p.loops {
		if l.Stopping() {
			l.End(raftgroup.ErrStopping)
			l.Abandon()
			l.ended = true
		}
		if l.scheduled || !l.Woken() {
			continue
		}
		l.scheduled = true
		p.later(p.s.between(0, 100*time.Microsecond), func() { p.round(l) })
	}
	if !p.dead && p.broker.life.Failure() != nil {
		if errors.Is(p.broker.life.Failure(), ErrRemoved) {
			p.of.removed()
			return
		}
		if !p.of.disk.broken {
			p.s.fatalf("%s failed although its disk works: %v", p.of.name, p.broker.life.Failure())
		}
		p.of.crash()
	}
}

func (p *simProcess) round(l *simLoop) {
	l.scheduled = false
	if l.Round() {
		l.Wake()
	}
	p.s.model.watch(p)
}

// simMachine checks a group's behaviour against the model.
type simMachine struct {
	*queuegroup.Group
	p     *simProcess
	model *simModelGroup
}

func (m *simMachine) Apply(term, index uint64, payload []byte) error {
	m.model.committed(m.p, term, index, payload)
	if err := m.Group.Apply(term, index, payload); err != nil {
		return err
	}
	m.model.applied(m.p, m.Group, index)
	if f := m.p.s.applied; f != nil {
		f(m.State())
	}
	return nil
}

func (m *simMachine) Lead(term uint64) {
	if term > m.model.newest {
		m.model.newest, m.model.since = term, m.p.s.now
		if m.p.s.network.cuts(m.p.of) { // The deliveries of unreachable brokers will be reassigned.
			m.p.s.troubled = m.p.s.now
		}
	}
	m.Group.Lead(term)
}

func (p *simProcess) newChannelID() queue.ChannelID {
	p.channels++
	return queue.ChannelID(p.broker.layout.UniqueID(p.channels))
}

func (p *simProcess) newConsumerID() queue.ConsumerID {
	p.consumers++
	return queue.ConsumerID(p.broker.layout.UniqueID(p.consumers))
}
