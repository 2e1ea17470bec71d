package metadata

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/freshness"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/registry"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// New returns a store with the given initial state. The caller must run the store's loop.
func New(config Config, state *topology.State) *Store {
	m := &Store{Config: config}
	m.Defaults.FormatLevel = m.FormatLevel
	runtime := base.Runtime{Context: config.Context, Spawn: config.Spawn, Logger: config.Logger}
	m.replica.open(config, state)
	m.Limits = &Limits{state: &m.replica.mu, maxTopology: m.MaxTopology, maxSessionQueues: m.MQTTLimits().Queues}
	m.Journal = &Journal{Runtime: runtime, layout: m.Layout, gateways: m.Gateways, onUnrecorded: m.OnUnrecorded}
	m.openFreshness(runtime)
	m.openRegistry(runtime)
	m.openRelocations(runtime)
	m.connectReplica(runtime)
	return m
}

// openFreshness creates the jobs that keep this broker's routes up to date.
func (m *Store) openFreshness(runtime base.Runtime) {
	m.refreshes = &refreshes{Runtime: runtime, gateways: m.Gateways, awaitApplied: m.awaitApplied}
	m.changing = slots.NewDoor()
	m.admissions = &admissions{
		Runtime: runtime, state: &m.replica.mu, isAlone: m.Cluster.Alone, isLate: m.IsLate,
		others: m.Cluster.Applied, layout: m.Layout, commit: m.Commit,
	}
	// Each request for an admission carries a token. Counting from the random boot id keeps this process's tokens apart
	// from the tokens of the broker's earlier processes.
	m.admissions.token.Store(m.Boot)
	m.prover = freshness.New(freshness.Config{
		Context: m.Context, Spawn: m.Spawn, Boot: m.Boot, Voters: m.Cluster.Voters, Pauses: func() uint32 { return m.Cluster.Pause.Epoch() },
		BeginRefresh: m.refreshes.begin, Admission: m.admissions.own, SeekAdmission: m.admissions.seek,
	})
}

// openRegistry creates the jobs that declare and delete queues.
func (m *Store) openRegistry(runtime base.Runtime) {
	m.Assigner = grouping.NewAssigner(m, m.Gateways, m.Layout, m.Cluster.Peers.Missing, m.PlacesEvenly)
	m.Storer = &grouping.Storer{Assigner: m.Assigner, Boot: m.Boot, FormatLevel: m.FormatLevel} // openRelocations completes it.
	m.Jobs = registry.New(registry.Config{
		Runtime: runtime, Topology: m, Journal: m.Journal, Observer: m.Observer, Layout: m.Layout,
		Assigner: m.Assigner, Storer: m.Storer,
		Gateways: m.Gateways, Groups: m.Groups, Counters: m.Counters, Boot: m.Boot, Defaults: m.Defaults,
		MQTTLimits: m.MQTTLimits(), AwaitRoom: m.Limits.awaitRoom, Leads: m.Leads, Room: m.Room,
	})
}

// openRelocations creates the jobs that take queues to other groups, and the jobs that wait for publishes in
// flight.
func (m *Store) openRelocations(runtime base.Runtime) {
	r := &m.replica
	m.Flushes = &Flushes{
		Runtime: runtime, loop: r.loop, isAlone: m.Cluster.Alone, others: m.Cluster.Applied,
		gateways: m.Gateways, moves: m.Moves, topology: m, observer: m.Observer, announce: r.announce,
	}
	m.Histories = &Histories{
		Runtime: runtime, state: &r.mu, isAlone: m.Cluster.Alone, others: m.Cluster.Applied,
		observer: m.Observer, flushes: m.Flushes, contents: m.Contents,
	}
	m.Relocator = &grouping.Relocator{RelocatorConfig: grouping.RelocatorConfig{
		Context: m.Context, Logger: m.Logger, Topology: m, Gateways: m.Gateways, Room: m.Room, AwaitFlushed: m.Flushes.awaitEverywhere,
		Missing: m.Cluster.Peers.Missing, Sick: m.Cluster.Health.Sick, Unflushed: m.Cluster.Applied.Unflushed,
		Spares: m.Spares, BrokersOf: m.Layout.BrokersOf,
	}}
	m.Storer.Relocator = m.Relocator
}

// connectReplica gives the replica the jobs that it calls from the topology's loop.
func (m *Store) connectReplica(runtime base.Runtime) {
	r := &m.replica
	r.jobs = loopJobs{
		policies: m.Policies, memoryQueues: m.MemoryQueues, discarder: m.Discarder, flushes: m.Flushes, histories: m.Histories,
		journal: m.Journal, admissions: m.admissions, prover: m.prover,
		overdueHolds: grouping.NewOverdueHolds(runtime, datedLoop{r.loop, m.Cluster.Clock}, m.Relocator),
		upkeep: &upkeep{
			loop: r.loop, isAlone: m.Cluster.Alone, peers: m.Cluster.Peers, announced: m.Cluster.Announced,
			layout: m.Layout, gateways: m.Gateways, logger: m.Logger,
		},
	}
}

// ForClients implements messaging.Metadata. It joins the replica and the jobs that a client's requests need.
type ForClients struct {
	*Store
	*registry.Declarer
	*registry.Deleter
	*registry.Contents
	*registry.Removals
}

// ForClients returns the store as package messaging uses it.
func (m *Store) ForClients() *ForClients {
	return &ForClients{m, m.Declarer, m.Deleter, m.Contents, m.Removals}
}

// ForGroups joins the replica and the jobs that a queue group calls.
func (m *Store) ForGroups() queuegroup.Metadata {
	return &struct {
		*Store
		*registry.Expiries
		*registry.Reconciler
	}{m, m.Expiries, m.Reconciler}
}

// datedLoop implements grouping.Loop. Its time is the date, as in the topology's entries.
type datedLoop struct {
	*raftgroup.Loop
	clock *clustertime.Clock
}

func (l datedLoop) Now() time.Time { return l.clock.Date() }
