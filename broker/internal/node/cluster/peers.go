package cluster

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// peerState says whether another broker takes part in the cluster.
type peerState byte

const (
	// peerAway means that the peer is unreachable.
	peerAway peerState = iota
	// peerTrusted means that the peer is reachable and takes part in the cluster.
	peerTrusted
	// peerWiped means that the peer is reachable, but has lost its data, including the votes and
	// acks that it gave. It takes part again once it is a member under its replacement raft id.
	peerWiped
)

// peer is the local view of another broker.
type peer struct {
	state peerState
	// incarnation is the incarnation that the peer announced; 0 while it is away.
	incarnation uint64
	// joined is true if the peer's raft messages show that the peer has not lost its data since it
	// joined the cluster, although the local member list still has an earlier broker of that name.
	joined bool
	// isForeign is true if the peer counts as wiped because it belongs to another cluster.
	isForeign bool
	// hasOtherFounders is true if the peer is away because its cluster has other founders.
	hasOtherFounders bool
	// accepts is true if the peer has accepted this founding broker on its current connection. hasData
	// says whether the peer had applied any entry then.
	accepts, hasData bool
	// since is when the peer last came up or went down; zero if it never connected.
	since time.Time
	// notified is the time at which MsgWiped was last sent to the peer.
	notified time.Time
	// level is the highest format level that the peer can read, as announced on its current connection.
	level uint64
	// groups is the number of queue groups that the peer last announced.
	groups int
	// replacement is the replacement id that an operator approved, valid until replacementUntil.
	replacement      uint64
	replacementUntil time.Time
}

// peers knows which other brokers can be reached, and which of them are trusted.
type peers struct {
	layout *Layout
	logger *slog.Logger

	// The saving mutex is held while the incarnations are written to their file. The saved map holds
	// the content of that file.
	saving longlock.Mutex
	data   Directory
	saved  map[string]uint64

	mu struct {
		sync.Mutex
		byName map[string]*peer
		// incarnations holds each broker's trusted incarnation. A broker that connects with a different
		// incarnation has lost its data.
		incarnations map[string]uint64
	}
}

func newPeers(layout *Layout, data Directory, logger *slog.Logger) (*peers, error) {
	p := &peers{layout: layout, data: data, logger: logger}
	p.mu.byName = make(map[string]*peer)
	var err error
	p.mu.incarnations, err = readIncarnations(data)
	return p, err
}

// add registers a broker if it is unknown.
func (p *peers) add(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.byName[name] == nil {
		p.mu.byName[name] = &peer{}
	}
}

// up marks a broker as reachable and reports whether it is trusted. A broker is trusted if its
// incarnation matches the known one. If no incarnation is known and the broker is not a
// replacement, this method persists the incarnation and then trusts the broker.
func (p *peers) up(name string, incarnation uint64) (trusted bool, known uint64) {
	joined := p.layout.joinedIncarnation(name)
	p.mu.Lock()
	if joined != 0 { // The stored incarnation may belong to a removed broker of the same name.
		p.mu.incarnations[name] = joined
	}
	known = p.mu.incarnations[name]
	first := known == 0 && !IsReplacement(incarnation)
	if first {
		p.mu.incarnations[name] = incarnation
	}
	p.mu.Unlock()
	if first {
		p.save()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.mu.byName[name]
	peer.state, peer.incarnation, peer.joined, peer.since = peerTrusted, incarnation, false, time.Now()
	peer.hasOtherFounders = false
	if !first && known != incarnation {
		peer.state = peerWiped
	}
	return peer.state == peerTrusted, known
}

// down notes that a broker can't be reached.
func (p *peers) down(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.mu.byName[name]
	peer.state, peer.incarnation, peer.since, peer.level = peerAway, 0, time.Now(), 0
	peer.isForeign, peer.accepts = false, false
}

// admit marks as trusted the wiped brokers that have become members again, and returns their names.
func (p *peers) admit(m replicate.Members) (admitted []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range p.layout.BothSites() {
		if peer := p.mu.byName[name]; peer.state == peerWiped && (m.Has(peer.incarnation) || peer.incarnation == p.layout.joinedIncarnation(name)) {
			peer.state, peer.since, peer.isForeign = peerTrusted, time.Now(), false
			p.mu.incarnations[name] = peer.incarnation
			admitted = append(admitted, name)
		}
	}
	return admitted
}

// hearsJoined reports whether the raft id proves that a seemingly wiped peer has in fact joined the
// cluster and kept its data since. If so, it sets peer.joined.
func (p *peers) hearsJoined(name string, id uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.mu.byName[name]
	if peer == nil || peer.state != peerWiped || id != joinedBits|peer.incarnation&identityMask {
		return false
	}
	peer.joined = true
	return true
}

// joinedAs returns the peer that joined with the given raft id and is not yet in the member list,
// or "" if there is no such peer.
func (p *peers) joinedAs(id uint64) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, peer := range p.mu.byName {
		if peer.joined && id == joinedBits|peer.incarnation&identityMask {
			return name
		}
	}
	return ""
}

// get returns a copy of a peer's state, or the zero peer for an unknown name.
func (p *peers) get(name string) peer {
	p.mu.Lock()
	defer p.mu.Unlock()
	if peer := p.mu.byName[name]; peer != nil {
		return *peer
	}
	return peer{}
}

func (p *peers) trusted(name string) bool { return p.get(name).state == peerTrusted }

// wiped reports whether a broker has lost its data and does not take part.
func (p *peers) wiped(name string) bool { return p.get(name).state == peerWiped }

// names returns the members for which match returns true, ordered by broker number. The argument
// self tells match whether the member is this broker.
func (p *peers) names(match func(peer *peer, self bool) bool) (names []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range p.layout.Names() {
		if match(p.mu.byName[name], name == p.layout.self) {
			names = append(names, name)
		}
	}
	return names
}

// serving returns this broker and the trusted peers, sorted. It includes removed brokers, but no standby.
func (p *peers) serving() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	names := []string{p.layout.self}
	for name, peer := range p.mu.byName {
		if name != p.layout.self && peer.state == peerTrusted && !p.layout.IsStandby(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// unmet returns the brokers that have not connected since this one started.
func (p *peers) unmet() []string {
	return p.names(func(peer *peer, self bool) bool { return !self && peer.since.IsZero() })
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
	// IsDiskNearlyFull counts only beside a disk alarm.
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
func (c *Cluster) Peers() (infos []PeerInfo) {
	for _, name := range c.Layout.Names() {
		if name != c.Layout.self {
			p, deadLane := c.peers.get(name), ""
			if class, dead := c.backbone().DeadLane(name); dead {
				deadLane = class.String()
			}
			infos = append(infos, PeerInfo{
				Name: name, Up: p.state == peerTrusted, Wiped: p.state == peerWiped && !p.isForeign, IsForeign: p.isForeign,
				Since: p.since, Alarm: c.statuses.alarm(name), DeadLane: deadLane, Detour: c.backbone().Detour(name),
				HasOtherFounders: p.hasOtherFounders, IsDiskNearlyFull: c.statuses.isDiskNearlyFull(name),
			})
		}
	}
	return infos
}

// ReachableReplicas returns the other reachable brokers that have a replica of a group.
func (c *Cluster) ReachableReplicas(g entry.GroupID) []string {
	return slices.DeleteFunc(slices.Clone(c.Layout.BrokersOf(g)), func(name string) bool { return !c.Trusted(name) })
}

// OtherReplicas implements bodies.Peers. It reads the version first, so the brokers are at least as new.
func (c *Cluster) OtherReplicas(g entry.GroupID) (brokers []string, version uint64) {
	version = c.Layout.Members().Version
	return slices.DeleteFunc(slices.Clone(c.Layout.BrokersOf(g)), func(name string) bool { return name == c.Layout.self }), version
}

// Reaches reports whether the given broker is this one or a trusted peer.
func (c *Cluster) Reaches(number uint64) bool {
	b := c.Layout.Members().Member(number)
	return b != nil && (b.Name == c.Layout.self || c.Trusted(b.Name))
}

// lostAfter is how long a broker must be unreachable before the new replicas that were assigned to it
// are reassigned to other brokers.
const lostAfter = 30 * time.Second

// Lost reports whether the given broker is unknown or has been unreachable for lostAfter.
func (c *Cluster) Lost(number uint64) bool {
	b := c.Layout.Members().Member(number)
	if b == nil || c.Reaches(number) {
		return b == nil
	}
	since := c.peers.get(b.Name).since
	if since.IsZero() {
		since = c.began
	}
	return time.Since(since) > lostAfter
}

// Outage returns when a broker last came up or went down; zero if it never connected. It also reports
// whether the broker went down because it announced its stop.
func (c *Cluster) Outage(name string) (since time.Time, announced bool) {
	return c.peers.get(name).since, c.backbone().HasLeft(name)
}

// heard returns when a trusted broker was last heard from, and zero for other brokers.
func (c *Cluster) heard(name string) time.Time {
	if !c.Trusted(name) {
		return time.Time{}
	}
	return c.backbone().Heard(name)
}
