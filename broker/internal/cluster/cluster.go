package cluster

import (
	"context"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/snapshot"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/pause"
	"github.com/mirrormq/mirrormq/internal/pulse"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// Backbone is what a cluster needs of the backbone.
type Backbone interface {
	Send(c backbone.Class, to string, payload []byte) error
	Broadcast(c backbone.Class, payload []byte) error
	SendLink(c backbone.Class, to []string, payload ...[]byte) error
	Writable(c backbone.Class, to string, size int) bool
	Consumed(c backbone.Class, from string, bytes int)
	Heard(from string) time.Time
	DeadLink(to string) (backbone.Class, bool)
	Detour(to string) (by string)
	Reopen(c backbone.Class, to string)
	Leave(context.Context) error
	Close() error
	AddPeer(name string, place uint8, address string) error
	RemovePeer(name string)
}

// Log is what a cluster needs of the broker's log.
type Log interface {
	Bounds(g entry.GroupID) (first, last entry.Position, ok bool)
	// Pending returns since when the log has not finished a write, and how long the
	// slowest one of late took; false when no write is under way.
	Pending() (since time.Time, slowest time.Duration, ok bool)
}

// Cluster joins this broker to the others.
type Cluster struct {
	Config
	began    time.Time
	peers    *peers
	statuses *statuses
	links    base.Table[string, *link]
	// questions are those of HTTP sides.
	questions questions
	// backbone is set by Start. The backbone may call the cluster before: these calls wait
	// for starting.
	backbone Backbone
	starting sync.WaitGroup
	// later is backbone for a broker that was started alone, nil for others. link is how to reach the
	// others by now, and open is closed once they can reach this one.
	later   *laterBackbone
	link    atomic.Pointer[backbone.Config]
	opening sync.Mutex
	open    chan struct{}
	// movedBack says that this broker was started at an address that it had left.
	movedBack bool

	// elections are of this broker's copies of groups.
	elections      base.Table[entry.GroupID, *election]
	beater         *elect.Beater
	watch          elect.Watch // hears the beats for groups that are quiescent here
	balanceLimiter *elect.BalanceLimiter
	applied        *appliedIndexes
	transfers      *snapshot.Transfers
	bodies         *bodies.Source
	missed         missed

	// meeting is held while the backbone gets other peers. parting are the brokers that were removed and
	// are still reached.
	meeting sync.Mutex
	parting map[string]topology.Member

	mu struct {
		sync.Mutex
		promotions *elect.History
		// refusals are the gateways that missed a leader's message: by broker and group,
		// the leader's term.
		refusals map[string]map[entry.GroupID]uint64
		// mismatches are the brokers that were reported for other --copies or --groups.
		mismatches map[string]bool
		// clocks are the brokers whose wall clock is known to differ.
		clocks map[string]bool
	}
}

// maxPromotions is how many promotions status remembers.
const maxPromotions = 100

// Config is what a cluster needs of the rest of its broker.
type Config struct {
	base.Runtime
	Layout *Layout
	// Link says how to reach the other brokers. The cluster adds what is its own.
	Link backbone.Config
	// Given are the backbone addresses that the operator has listed, by name.
	Given map[string]string
	// StartsAlone is for a broker that no other can reach until Open.
	StartsAlone bool
	// Connect joins the backbone; nil for backbone.Start.
	Connect func(context.Context, backbone.Config) (Backbone, error)
	// Data is the directory for the incarnations of the other brokers, and for checkpoints
	// on their way here.
	Data string
	Log  Log
	// Addresses are the URLs at which clients reach this broker.
	Addresses []string
	// Gateways are this broker's ways to all groups, Groups its own copies of queue groups,
	// and Servers where its own groups serve gateways.
	Gateways *base.Table[entry.GroupID, *gateway.Client]
	Groups   *base.Table[entry.GroupID, *queuegroup.Group]
	Servers  *base.Table[entry.GroupID, *gateway.Server]
	Pause    *pause.Detector
	// SmallestQuorum is the smallest ack quorum in use in a group, which elections have to
	// know.
	SmallestQuorum func(entry.GroupID) int
	// Jitter returns a number in [0, 1) that spreads elections; nil for a random one.
	Jitter func() float64
	// NewTimer makes a timer that calls wake once after each time that it is set to; a
	// later time replaces an earlier one. Nil for a real one.
	NewTimer func(wake func()) (set func(time.Duration) bool)

	// Answer answers a question that another broker's HTTP side has.
	Answer func([]byte) []byte
	// Ready reports whether clients are served.
	Ready func() bool
	// Fail is told of an error that the broker can't go on after.
	Fail func(error)
	// OnAlarm is told, while clients are served, why publishers have to wait: "" when
	// they may go on.
	OnAlarm func(reason string)
	// Use is what vhosts and users with limits have at this broker.
	Use func() map[topology.LimitOf]topology.Use
	// OnPeerUp is told that another broker takes part, or may have missed what it was told then, and
	// OnPeerDown that one can't be reached any more.
	OnPeerUp   func()
	OnPeerDown func(name string)
	// OnSettled is told, on its loop, that a group led here has moved to the brokers with these numbers.
	OnSettled func(g entry.GroupID, at []uint64)
}

// New makes a cluster that is not connected yet.
func New(config Config) (*Cluster, error) {
	if config.Connect == nil {
		config.Connect = func(ctx context.Context, c backbone.Config) (Backbone, error) { return backbone.Start(ctx, c) }
	}
	if config.Jitter == nil {
		config.Jitter = rand.Float64
	}
	if config.NewTimer == nil {
		config.NewTimer = func(wake func()) func(time.Duration) bool { return time.AfterFunc(time.Hour, wake).Reset }
	}
	c := &Cluster{
		Config: config, began: time.Now(), statuses: newStatuses(config.Layout.self, config.Addresses),
		beater: elect.NewBeater(elect.DefaultHang), balanceLimiter: &elect.BalanceLimiter{},
		applied: newAppliedIndexes(), parting: make(map[string]topology.Member), open: make(chan struct{}),
	}
	c.link.Store(&config.Link)
	if _, self := c.member(c.Layout.self); self != nil {
		c.movedBack = hasLeft(self, c.Given[self.Name])
	}
	c.mu.promotions = elect.NewHistory(maxPromotions)
	c.mu.refusals = make(map[string]map[entry.GroupID]uint64)
	c.mu.mismatches, c.mu.clocks = make(map[string]bool), make(map[string]bool)
	c.missed.mu.links = make(map[cutLink]heardOf)
	c.bodies = bodies.New(bodies.Config{Runtime: c.Runtime, Groups: c.Groups, Gateways: c.Gateways, Peers: c})
	var err error
	if c.peers, err = newPeers(c.Layout, filepath.Join(c.Data, peersFile), c.Logger, time.Now); err != nil {
		return nil, err
	}
	for _, name := range c.Layout.Names() {
		c.addPeer(name)
	}
	c.transfers, err = snapshot.New(snapshot.Config{Runtime: c.Runtime, Data: c.Data, Peers: c, Now: time.Now})
	return c, err
}

// Start connects to the other brokers, if there can be any. The groups are open by now.
func (c *Cluster) Start(ctx context.Context) (err error) {
	c.starting.Add(1)
	defer c.starting.Done()
	if c.StartsAlone {
		c.later = new(laterBackbone)
		c.backbone = c.later
		c.Pause.Suspend()
		return nil
	}
	started, err := c.connect(ctx)
	if err != nil {
		return err
	}
	c.backbone = started
	close(c.open)
	return nil
}

func (c *Cluster) connect(ctx context.Context) (Backbone, error) {
	config := c.backboneConfig()
	config.Incarnation, config.Handler = c.Layout.incarnation(), c
	config.HoldBroken, config.Window = []backbone.Class{backbone.Gateway}, gatewayWindow
	return c.Connect(ctx, config)
}

// Run does what is due every now and then, until the broker stops: nothing while it is alone.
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

// Tick is called every elect.BeatInterval, or half as often while all groups that are led here are quiescent.
func (c *Cluster) Tick() {
	c.Pause.Beat()
	c.beat()
	c.rouseSilent(time.Now())
	c.tellMissed(time.Now())
	c.sendRefusals()
	c.notifyWiped()
}

// Stop tells the other brokers that this one leaves, and disconnects.
func (c *Cluster) Stop(ctx context.Context) error {
	if c.backbone == nil {
		return nil
	}
	_ = c.backbone.Leave(ctx) // Those who don't hear of it notice.
	return c.Disconnect()
}

// Disconnect ends the links to the other brokers without a word.
func (c *Cluster) Disconnect() error { return c.backbone.Close() }

// Transfers are the transfers of checkpoints from and to this broker.
func (c *Cluster) Transfers() *snapshot.Transfers { return c.transfers }

// Bodies reads the bodies of messages from this broker and the others.
func (c *Cluster) Bodies() *bodies.Source { return c.bodies }

// Living are the brokers that take part and can be reached, this one included, sorted.
func (c *Cluster) Living() []string { return c.peers.living() }

// Serving are the Living and those that were removed and can still be reached, sorted: their clients have what they
// have until they end.
func (c *Cluster) Serving() []string { return c.peers.serving() }

// others are the Living without this broker.
func (c *Cluster) others() []string { return c.peers.trustedNames() }

// Trusted reports whether another broker can be reached and takes part.
func (c *Cluster) Trusted(name string) bool { return c.peers.trusted(name) }

// SetTrusted has this broker ignore another one's raft messages, or accept them again, though it
// can be reached.
func (c *Cluster) SetTrusted(name string, trusted bool) { c.peers.setTrusted(name, trusted) }

// Incarnation is what another broker that can be reached tells of its data, 0 for one that
// can't be reached.
func (c *Cluster) Incarnation(name string) uint64 { return c.peers.get(name).incarnation }
