package cluster

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/snapshot"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/host/pulse"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Backbone is the part of the backbone that a Cluster uses.
type Backbone interface {
	Send(c backbone.Class, to string, payload []byte) error
	Broadcast(c backbone.Class, payload []byte) error
	SendLane(c backbone.Class, to []string, payload ...[]byte) error
	Writable(c backbone.Class, to string, size int) bool
	Consumed(c backbone.Class, from string, bytes int)
	Heard(from string) time.Time
	DeadLane(to string) (backbone.Class, bool)
	Detour(to string) (by string)
	HasLeft(name string) bool
	IsQuiet(peer string) bool
	Reopen(c backbone.Class, to string)
	Leave(context.Context) error
	Close() error
	AddPeer(name string, slot uint8, address string) error
	RemovePeer(name string)
	AskConnected(context.Context, backbone.Question) error
}

// Connector joins a backbone.
type Connector func(context.Context, backbone.Config) (Backbone, error)

// Log is the part of the broker's log that a Cluster uses.
type Log interface {
	Bounds(g entry.GroupID) (first, last entry.Position, ok bool)
	// Pending returns the time at which the log began to wait for the current write, and the duration
	// of the slowest recent write. ok is false if no write is in progress.
	Pending() (since time.Time, slowest time.Duration, ok bool)
}

// Cluster connects this broker to the others.
type Cluster struct {
	Config
	began     time.Time
	peers     *peers
	statuses  *statuses
	links     base.Table[string, *link]
	asker     *gateway.Asker
	answering atomic.Int32 // see maxQuestions
	room      base.Signal  // see NextRoom
	changed   base.Signal  // see NextChange
	progress  base.Signal  // see NextProgress
	// started holds the backbone once Start or Open has set it. Callbacks from the backbone may arrive
	// before Start returns; they block on the WaitGroup c.starting.
	started  atomic.Pointer[Backbone]
	starting sync.WaitGroup
	// settings is the current backbone configuration. The channel c.open is closed once other brokers can
	// reach this broker.
	settings atomic.Pointer[backbone.Config]
	opening  longlock.Mutex
	open     chan struct{}
	// atFormerAddress is true if this broker was started at one of its former addresses.
	atFormerAddress bool

	// elections has an entry for each group with a replica on this broker.
	elections      base.Table[entry.GroupID, *election]
	beater         *elect.Beater
	audience       beatAudience
	watch          elect.Watch // receives the heartbeats for groups that are quiescent on this broker
	balanceLimiter *elect.BalanceLimiter
	applied        *appliedIndexes
	transfers      *snapshot.Transfers
	bodies         *bodies.Source
	missed         missed
	founding       founding

	// changingPeers is held while the backbone's peers change. c.disconnecting holds the brokers that
	// were removed from the cluster but are still peers.
	changingPeers sync.Mutex
	disconnecting map[string]topology.Member

	mu struct {
		sync.Mutex
		promotions *elect.History
		// refusals records the gateways that missed a message from a leader. The keys are the gateway's
		// broker and then the group. The value is the leader's term.
		refusals map[string]map[entry.GroupID]uint64
		// mismatches holds the brokers for which a different release, --copies or --groups was already logged.
		mismatches map[string]bool
		// clocks holds the brokers whose wall clock is known to differ from this broker's clock.
		clocks map[string]bool
	}
}

// maxPromotions is how many promotions are kept for the status output.
const maxPromotions = 100

// Config holds a Cluster's settings and its dependencies on the rest of the broker.
type Config struct {
	base.Runtime
	Layout *Layout
	// BackboneSettings configures the backbone. The Cluster sets some of the fields itself, such as the handler.
	BackboneSettings backbone.Config
	// Given holds the backbone addresses that the operator has listed, by broker name.
	Given map[string]string
	// StartsAlone starts the broker without a backbone; the method Open adds one later.
	StartsAlone bool
	// Connect joins the backbone. Nil means backbone.Start.
	Connect Connector
	// Data is the directory for the other brokers' incarnations and for incoming checkpoints.
	Data Directory
	Log  Log
	// Addresses are the URLs at which clients reach this broker.
	Addresses []string
	// Gateways holds this broker's gateway to every group. Groups holds this broker's replicas of queue
	// groups. Servers holds the gateway servers of the groups that have a replica on this broker.
	Gateways *base.Table[entry.GroupID, *gateway.Client]
	Groups   *base.Table[entry.GroupID, *queuegroup.Group]
	Servers  *base.Table[entry.GroupID, *gateway.Server]
	Pause    *pause.Detector
	Broker   Broker
	// IsDiskNearlyFull is announced with this broker's alarm. It may be nil.
	IsDiskNearlyFull func() bool
	// AnswerSite answers AskSite. It runs on its own goroutine.
	AnswerSite func(from string, question []byte) []byte
	// Standby is nil unless this broker starts as a standby.
	Standby snapshot.Standby
	// Jitter returns a number in [0, 1) that staggers elections. Nil means a random number.
	Jitter func() float64
}

// Broker is the broker that a Cluster works for.
type Broker interface {
	// SmallestQuorum returns the smallest ack quorum in use in a group. Elections depend on it. While
	// the quorums are unknown, it returns the worst case, and assumed is true.
	SmallestQuorum(entry.GroupID) (n int, assumed bool)
	// Answer handles a request from another broker's HTTP API.
	Answer([]byte) []byte
	// Ready reports whether the broker serves clients.
	Ready() bool
	// FormatLevel returns the format level that this broker's topology has reached.
	FormatLevel() uint64
	// Fail is called with an error that is fatal to the broker.
	Fail(error)
	// OnAlarm is called with the alarm that blocks publishers, or with NoAlarm to unblock them. It is
	// called only while the broker serves clients.
	OnAlarm(apitypes.Alarm)
	// Use returns the local connection and channel counts of vhosts and users that have limits.
	Use() map[topology.LimitOf]topology.Use
	// OnPeerUp is called when another broker becomes trusted, and again whenever that broker may have
	// missed messages. OnPeerDown is called when a broker becomes unreachable.
	OnPeerUp()
	OnPeerDown(name string)
	// OnVouched is called with each answer to AskToVouch. It must not block.
	OnVouched(gateway.Vouch)
	// OnRebalanced is called once a group that this broker leads is rebalanced. It runs on the group's
	// loop. The argument "at" holds the broker numbers of the group's members.
	OnRebalanced(g entry.GroupID, at []uint64)
}

// New makes a cluster that is not connected yet.
func New(config Config) (*Cluster, error) {
	if config.Connect == nil {
		config.Connect = func(ctx context.Context, c backbone.Config) (Backbone, error) { return backbone.Start(ctx, c) }
	}
	if config.Jitter == nil {
		config.Jitter = rand.Float64
	}
	c := &Cluster{
		Config: config, began: time.Now(), statuses: newStatuses(config.Layout.self, config.Addresses),
		beater: elect.NewBeater(elect.DefaultHang), balanceLimiter: &elect.BalanceLimiter{},
		applied: newAppliedIndexes(), disconnecting: make(map[string]topology.Member), open: make(chan struct{}),
	}
	c.settings.Store(&config.BackboneSettings)
	c.asker = gateway.NewAsker(c)
	if _, self := c.member(c.Layout.self); self != nil {
		c.atFormerAddress = hasLeft(self, c.Given[self.Name])
	}
	c.mu.promotions = elect.NewHistory(maxPromotions)
	c.mu.refusals = make(map[string]map[entry.GroupID]uint64)
	c.mu.mismatches, c.mu.clocks = make(map[string]bool), make(map[string]bool)
	c.missed.mu.routes = make(map[brokenRoute]heardOf)
	c.missed.silentAt = make(map[string]time.Time)
	throttle := snapshot.NewThrottle(time.Now, c)
	c.bodies = bodies.New(bodies.Config{
		Runtime: c.Runtime, Groups: c.Groups, Gateways: c.Gateways, Peers: c, Asker: c.asker, Throttle: throttle,
		Inherited: func(g entry.GroupID) uint64 { return c.Layout.Members().Inherited(g) },
	})
	var err error
	if c.peers, err = newPeers(c.Layout, c.Data, c.Logger); err != nil {
		return nil, err
	}
	for _, name := range c.Layout.BothSites() {
		c.addPeer(name)
	}
	c.transfers, err = snapshot.New(snapshot.Config{Runtime: c.Runtime, Files: c.Data.Files, Data: c.Data.Path, Peers: c, Throttle: throttle, Standby: c.Standby})
	return c, err
}

// Start connects to the other brokers, unless this broker is standalone. The groups must be open.
func (c *Cluster) Start(ctx context.Context) (err error) {
	c.starting.Add(1)
	defer c.starting.Done()
	if c.StartsAlone {
		c.Pause.Suspend()
		return nil
	}
	started, err := c.connect(ctx)
	if err != nil {
		return err
	}
	c.started.Store(&started)
	close(c.open)
	return nil
}

func (c *Cluster) backbone() Backbone {
	if b := c.started.Load(); b != nil {
		return *b
	}
	return noBackbone{}
}

func (c *Cluster) connect(ctx context.Context) (Backbone, error) {
	config := c.backboneConfig()
	config.Incarnation, config.Handler = c.Layout.incarnation(), c
	config.HoldBroken, config.Window = []backbone.Class{backbone.Gateway}, gatewayWindow
	return c.Connect(ctx, config)
}

// Run does the periodic work until the broker stops. It is idle while the broker is standalone.
func (c *Cluster) Run() {
	select {
	case <-c.open:
	case <-c.Context.Done():
		return
	}
	beat, status := pulse.New(elect.BeatInterval), pulse.New(alarmInterval)
	defer beat.Stop()
	defer status.Stop()
	for {
		select {
		case <-status.C:
			if c.statuses.isDue(c.Layout.self, time.Now()) {
				c.announceStatusToAll()
			}
			status.Next(alarmInterval)
		case <-beat.C:
			c.Tick()
			if c.beater.Quiescent() {
				beat.Next(2 * elect.BeatInterval)
			} else {
				beat.Next(elect.BeatInterval)
			}
		case <-c.Context.Done():
			return
		}
	}
}

// Tick does one round of the periodic work. It is called every elect.BeatInterval, or half as often
// while all groups that this broker leads are quiescent.
func (c *Cluster) Tick() {
	c.Pause.Beat()
	c.beat()
	c.rouseSilent(time.Now())
	c.tellMissed(time.Now())
	c.sendRefusals()
	c.notifyWiped()
}

// Stop tells the other brokers that this broker is leaving, and disconnects.
func (c *Cluster) Stop(ctx context.Context) error {
	_ = c.backbone().Leave(ctx) // A broker that misses this message still detects the disconnect.
	return c.Disconnect()
}

// Disconnect closes the lanes to the other brokers without notifying them.
func (c *Cluster) Disconnect() error { return c.backbone().Close() }

// NextChange returns a channel that is closed when this broker's view of the cluster may have changed. That view has
// the reachable brokers, their alarms and releases, the members, each group's voters, and the leaders that accept the gateways.
func (c *Cluster) NextChange() <-chan struct{} { return c.changed.Next() }

// NoteSession must be called when a leader has accepted a gateway, or confirmed its session.
func (c *Cluster) NoteSession() { c.changed.Notify() }

// Transfers returns the checkpoint transfers from and to this broker.
func (c *Cluster) Transfers() *snapshot.Transfers { return c.transfers }

// Bodies returns the source of message bodies, which reads from this broker and the others.
func (c *Cluster) Bodies() *bodies.Source { return c.bodies }

// Living returns this broker and the reachable, trusted members, ordered by broker number.
func (c *Cluster) Living() []string {
	return c.peers.names(func(p *peer, self bool) bool { return self || p.state == peerTrusted })
}

// Serving returns the brokers from Living plus the removed brokers that are still reachable, sorted.
// Clients of a removed broker keep their resources until that broker stops.
func (c *Cluster) Serving() []string { return c.peers.serving() }

// MayHaveClients returns all members, except those that have announced their stop.
func (c *Cluster) MayHaveClients() []string {
	return slices.DeleteFunc(slices.Clone(c.Layout.Names()), func(name string) bool {
		return name != c.Layout.self && c.backbone().HasLeft(name)
	})
}

// others returns the brokers from Living, except this broker.
func (c *Cluster) others() []string {
	return c.peers.names(func(p *peer, _ bool) bool { return p.state == peerTrusted })
}

// Trusted reports whether another broker is reachable and takes part in the cluster.
func (c *Cluster) Trusted(name string) bool { return c.peers.trusted(name) }

// Incarnation returns the incarnation that another broker announced, or 0 if it is unreachable.
func (c *Cluster) Incarnation(name string) uint64 { return c.peers.get(name).incarnation }
