package peers

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// Overview owns the summary of each other broker: it combines trust, alarms and routes.
type Overview struct {
	layout   *placement.Layout
	peers    *Table
	lanes    *lanes.Lanes
	routes   *Routes
	statuses *Statuses
}

// NewOverview returns a summary that always reflects the given parts.
func NewOverview(layout *placement.Layout, peers *Table, lanes *lanes.Lanes, routes *Routes, statuses *Statuses) *Overview {
	return &Overview{layout: layout, peers: peers, lanes: lanes, routes: routes, statuses: statuses}
}

// PeerInfo describes another broker for the status output.
type PeerInfo struct {
	Name string
	// Up means that the broker is reachable and trusted. Wiped means that it is reachable but
	// excluded because it has lost its data.
	Up, Wiped bool
	// Since is when the broker last came up or went down; zero if it never connected.
	Since time.Time
	Alarm apitypes.Alarm
	// IsDiskNearlyFull says that the broker has used up much of the space that was left when its disk alarm began.
	// It has no meaning without a disk alarm.
	IsDiskNearlyFull bool
	// DeadLane names a lane that stays closed although the broker is alive, or is "". A broker with a
	// dead lane counts as unreachable.
	DeadLane string
	// Detour is the broker that relays messages while the direct route is cut, or "".
	Detour string
	// IsForeign is true if the broker is excluded because it belongs to another cluster.
	IsForeign bool
	// HasOtherFounders is true if the broker can't connect because it belongs to a cluster with other founders.
	HasOtherFounders bool
}

// Peers describes all other brokers.
func (o *Overview) Peers() (infos []PeerInfo) {
	for _, name := range o.layout.Names() {
		if name != o.layout.Self() {
			p, deadLane := o.peers.get(name), ""
			if class, dead := o.lanes.Backbone().DeadLane(name); dead {
				deadLane = class.String()
			}
			infos = append(infos, PeerInfo{
				Name: name, Up: p.state == peerTrusted, Wiped: p.state == peerWiped && !p.isForeign, IsForeign: p.isForeign,
				Since: p.since, Alarm: o.statuses.alarm(name), DeadLane: deadLane, Detour: o.lanes.Backbone().Detour(name),
				HasOtherFounders: p.hasOtherFounders, IsDiskNearlyFull: o.statuses.isDiskNearlyFull(name),
			})
		}
	}
	return infos
}

// Outage returns when a broker last came up or went down; zero if it never connected. It also reports
// whether the broker went down because it announced its stop.
func (o *Overview) Outage(name string) (since time.Time, announced bool) {
	return o.peers.get(name).since, o.lanes.Backbone().HasLeft(name)
}

// MayHaveClients returns all members, except those that have announced their stop.
func (o *Overview) MayHaveClients() []string {
	return slices.DeleteFunc(slices.Clone(o.layout.Names()), func(name string) bool {
		return name != o.layout.Self() && o.lanes.Backbone().HasLeft(name)
	})
}

// ReachedOnlyByOthers returns the brokers that seem to run, but to which this one has no direct connection. Such a
// broker is either reached through a detour, or is unreachable from here while not all living brokers report it as
// unreachable. If all of them do, the broker is simply down.
func (o *Overview) ReachedOnlyByOthers() (names []string) {
	peers := o.Peers()
	o.routes.mu.Lock()
	defer o.routes.mu.Unlock()
	for _, p := range peers {
		isAway := !p.Up && !p.Wiped && !p.IsForeign
		if (p.Up && p.Detour != "") || (isAway && !o.routes.missedByAll(p.Name)) {
			names = append(names, p.Name)
		}
	}
	return names
}

// GivenUp returns the names of the brokers that no living broker reaches, and that have been down for the given time. Unless
// this broker lacks a majority, the unacked messages of their clients have gone to others by then.
func (o *Overview) GivenUp(grace time.Duration) (names []any) {
	for _, name := range o.layout.Names() {
		p := o.peers.get(name)
		isDown := name != o.layout.Self() && p.state != peerTrusted && !p.since.IsZero()
		if isDown && time.Since(p.since) >= grace && o.routes.isLostToAll(name) {
			names = append(names, name)
		}
	}
	return names
}
