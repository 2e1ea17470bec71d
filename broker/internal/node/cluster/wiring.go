package cluster

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/leaders"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/storage/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/snapshot"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// New makes a cluster that is not connected yet.
func New(config Config) (*Cluster, error) {
	if config.Connect == nil {
		config.Connect = func(ctx context.Context, c backbone.Config) (lanes.Backbone, error) { return backbone.Start(ctx, c) }
	}
	if config.Clock == nil {
		config.Clock = clustertime.New(clustertime.Config{})
	}
	if config.Jitter == nil {
		config.Jitter = rand.Float64
	}
	c := &Cluster{Config: config, Lanes: lanes.New(config.StartsAlone), open: make(chan struct{})}
	c.wireHealth()
	if err := c.wirePeers(); err != nil {
		return nil, err
	}
	c.wireRequests()
	err := c.wireTransfers() // Even if this fails, the caller gets a whole cluster, which it can stop.
	c.wireFounding()
	c.wireElections()
	c.wireMembers()
	c.wireBodies()
	return c, err
}

func (c *Cluster) wirePeers() (err error) {
	if c.Peers, err = peers.OpenTable(c.Layout, c.Data, c.Logger); err != nil {
		return err
	}
	c.Peers.IsStalled = c.Health.IsStalled
	c.Routes = peers.NewRoutes(c.Layout, c.Peers, c.Lanes)
	c.Statuses = peers.NewStatuses(c.Runtime, c.Layout, c.Peers, c.Lanes, c.Broker, c.Clock, c.IsDiskNearlyFull, c.Health.SitsOut)
	c.Statuses.SetAddresses(c.Layout.Self(), c.Addresses)
	c.Overview = peers.NewOverview(c.Layout, c.Peers, c.Lanes, c.Routes, c.Statuses)
	c.Applied = peers.NewAppliedIndexes(c.Layout, c.Peers, c.Lanes, c.Health.IsLate)
	return nil
}

func (c *Cluster) wireRequests() {
	c.asker = gateway.NewAsker(c.Lanes)
	c.Questions = &Questions{Runtime: c.Runtime, lanes: c.Lanes, asker: c.asker, broker: c.Broker, report: c.ReportReplicas}
	c.Sites = &Sites{Runtime: c.Runtime, layout: c.Layout, peers: c.Peers, lanes: c.Lanes, statuses: c.Statuses, asker: c.asker, answer: c.AnswerSite, standby: c.Standby}
}

// transferPeers implements snapshot.Peers.
type transferPeers struct {
	*lanes.Lanes
	*peers.Table
}

func (c *Cluster) wireTransfers() (err error) {
	c.transfers, err = snapshot.New(snapshot.Config{
		Runtime: c.Runtime, Files: c.Data.Files, Data: c.Data.Path, Peers: transferPeers{c.Lanes, c.Peers}, Standby: c.Standby,
		Throttle: snapshot.NewThrottle(time.Now, &catchUps{peers: c.Peers, lanes: c.Lanes}),
	})
	return err
}

func (c *Cluster) wireFounding() {
	c.Founding = &Founding{layout: c.Layout, peers: c.Peers, lanes: c.Lanes, data: c.Data, log: c.Log, logger: c.Logger}
	c.Replacements = &Replacements{
		Runtime: c.Runtime, layout: c.Layout, peers: c.Peers, lanes: c.Lanes, statuses: c.Statuses,
		founding: c.Founding, data: c.Data, log: c.Log, broker: c.Broker,
	}
}

func (c *Cluster) wireElections() {
	c.heartbeats = leaders.NewHeartbeats(c.Layout, c.Lanes, c.Health)
	c.Promotions = leaders.NewPromotions(c.Logger)
	config := leaders.Config{
		Runtime: c.Runtime, Layout: c.Layout, Lanes: c.Lanes, Peers: c.Peers, Routes: c.Routes, Health: c.Health,
		Heartbeats: c.heartbeats, Promotions: c.Promotions, Transfers: c.transfers,
		Gateways: c.Gateways, Groups: c.Groups, Servers: c.Servers, Broker: c.Broker, Jitter: c.Jitter,
		IsFounding: c.Founding.IsActive, OnTopologyMembers: c.admitReplacements,
	}
	if c.Standby != nil {
		config.Progress = &c.Sites.progress
	}
	c.Elections = leaders.NewElections(config)
}

func (c *Cluster) wireMembers() {
	c.Roster = &Roster{Runtime: c.Runtime, layout: c.Layout, peers: c.Peers, lanes: c.Lanes, elections: c.Elections, given: c.Given}
	c.Roster.start(c.BackboneSettings)
	c.Compatibility = &Compatibility{Runtime: c.Runtime, layout: c.Layout, peers: c.Peers, elections: c.Elections, broker: c.Broker}
	c.Voters = &Voters{layout: c.Layout, peers: c.Peers, lanes: c.Lanes, elections: c.Elections, broker: c.Broker}
}

// bodyPeers implements bodies.Peers.
type bodyPeers struct {
	*lanes.Lanes
	*peers.Table
	*leaders.Elections
}

func (c *Cluster) wireBodies() {
	c.bodies = bodies.New(bodies.Config{
		Runtime: c.Runtime, Groups: c.Groups, Gateways: c.Gateways, Peers: bodyPeers{c.Lanes, c.Peers, c.Elections},
		Asker: c.asker, Throttle: c.transfers.Throttle, IsLate: func() bool { return c.Health.IsLate(c.Layout.Self()) },
		// After a takeover, this is the index up to which a group's log comes from the former site.
		Inherited: func(g entry.GroupID) uint64 { return c.Layout.Members().Inherited(g) },
	})
}
