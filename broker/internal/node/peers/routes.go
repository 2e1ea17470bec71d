package peers

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A broker "misses" another broker if it can't reach that broker. It reports each missed broker to
// the remaining brokers. So if the route between a leader and a broker B is broken, the leader learns
// that B is alive. It then transfers leadership to a broker that reaches both the leader and B.
//
// The report "A misses B" has no message of its own. It is encoded as an elect.LeaderMissing for B's in-memory group,
// which only B can lead. A sends this report to every broker that A reaches. A receiver that also reaches B does two
// things. It relays the report to B. And it sends A the reverse report, "B misses A", which tells A that B is alive. It
// does so even if B still hears A, because a route that works in only one direction is as useless as a broken route.
//
// For example, the route between A and B breaks, and C reaches both:
//
//	A → C   "A misses B"   direct, because its sender is the broker that misses
//	C → B   "A misses B"   relayed; B learns that A is alive
//	C → A   "B misses A"   the reverse report, which counts as relayed; A learns that B is alive
//
// Missed then returns 1 for A and B, and nothing for C, so the elections prefer C as a leader. If B has died instead, C
// misses B too, and sends no reverse report. Then only B counts as missed.

const (
	// missAfter is how long a broker must be silent to be missed. The time is short enough that
	// leadership is transferred before the broker counts as down (backbone.Config.Silence). Once a
	// broker is down, its clients' unacked deliveries are requeued.
	missAfter = 500 * time.Millisecond
	// Once a broker B has been silent here for doubtAfter, B itself may be at fault, so this broker doesn't blame
	// others for missing B (see isEstablished). The time is shorter than missAfter, because the brokers get B's last
	// frames, and check for silence, at different times.
	doubtAfter = missAfter / 2
	// meetTime is how long a newly started broker may take to connect to all other brokers. Connections
	// are retried about once a second. During meetTime, a missing connection does not indicate a broken route.
	meetTime = 2 * time.Second
	// missedLifetime is how long a report stays valid. Brokers repeat reports with each heartbeat.
	missedLifetime = 10 * elect.BeatInterval
	// pauseThreshold is the gap between two ticks that indicates a pause of this process. After a pause,
	// the silence of other brokers proves nothing.
	pauseThreshold = 5 * elect.BeatInterval
	// busyFor is how long the machine counts as busy after a pause. During that time, this broker
	// misses only brokers that are down, not brokers that are merely silent. Short silences are normal
	// on a busy machine, and changing leaders would only add delay.
	busyFor = 10 * time.Second
)

// brokenRoute says that one broker is missed by another.
type brokenRoute struct{ by, missed string }

func (b brokenRoute) reversed() brokenRoute { return brokenRoute{by: b.missed, missed: b.by} }

// Routes owns the brokers' reports of broken routes. Only one goroutine may call Tick.
type Routes struct {
	layout *placement.Layout
	peers  *Table
	lanes  *lanes.Lanes

	// ticked is the time of the last Tick. awake is the time from which the silence of other brokers counts: the
	// end of this process's last pause, or a later time if this broker must first connect.
	ticked, awake time.Time
	busyUntil     time.Time // see busyFor
	// silentAt holds, for each broker, the last Tick without recent proof that it runs. Either it had been silent
	// for doubtAfter, or it was "quiet": the backbone omits most signs of life between the two brokers, and only
	// presumes it to be alive.
	silentAt map[string]time.Time

	mu struct {
		sync.Mutex
		routes map[brokenRoute]heardOf
		// counts maps each broker to the number of brokers that miss it; nil if none is missed. The map
		// is replaced, never modified.
		counts map[string]int
	}
}

// NewRoutes returns a Routes without reports.
func NewRoutes(layout *placement.Layout, peers *Table, lanes *lanes.Lanes) *Routes {
	r := &Routes{layout: layout, peers: peers, lanes: lanes, silentAt: make(map[string]time.Time)}
	r.mu.routes = make(map[brokenRoute]heardOf)
	return r
}

// heardOf records when a broken route was last reported, and whether the report was direct or relayed.
type heardOf struct {
	at       time.Time
	directly bool
}

// Tick records which brokers this broker misses, and reports them to the other brokers.
func (r *Routes) Tick(now time.Time) {
	if r.layout.StandsBy() {
		return // A standby reports nothing, so that a bad connection between the sites moves no leader.
	}
	r.notePause(now)
	r.noteSilent(now)
	r.mu.Lock()
	r.updateOwnReports(now)
	r.countMissed(now)
	datagrams := r.datagrams(now)
	r.mu.Unlock()
	for _, to := range r.peers.LivingOthers() {
		if len(datagrams[to]) > 0 {
			_ = r.lanes.Backbone().Send(backbone.Beats, to, datagrams[to]) // The next tick sends it again.
		}
	}
}

// notePause moves r.awake if this process has just started or was paused.
func (r *Routes) notePause(now time.Time) {
	pause := now.Sub(r.ticked)
	if pause > pauseThreshold && !r.ticked.IsZero() {
		r.awake, r.busyUntil = now, now.Add(busyFor)
	}
	if pause > meetTime { // This broker has just started, or its pause may have cost it its connections.
		r.awake = now.Add(meetTime - missAfter) // So no broker is missed until meetTime from now.
	}
	r.ticked = now
}

// hasListened reports whether this broker has been awake long enough to miss another.
func (r *Routes) hasListened(now time.Time) bool { return now.Sub(r.awake) > missAfter }

// updateOwnReports records which brokers this broker misses. REQUIRES: mu held.
func (r *Routes) updateOwnReports(now time.Time) {
	for _, name := range r.layout.Names() {
		route := brokenRoute{by: r.layout.Self(), missed: name}
		if name != r.layout.Self() && r.misses(now, name) {
			r.mu.routes[route] = heardOf{at: now, directly: true}
		} else {
			delete(r.mu.routes, route)
		}
	}
}

// misses reports whether this broker can't reach another.
func (r *Routes) misses(now time.Time, name string) bool {
	switch r.peers.get(name).state {
	case peerWiped: // It is not trusted, but it is reachable.
		return false
	case peerAway:
		return r.hasListened(now)
	default:
		isBusy := now.Before(r.busyUntil)
		return !isBusy && r.silenceOf(now, name) > missAfter && r.hasListened(now)
	}
}

func (r *Routes) silenceOf(now time.Time, name string) time.Duration {
	return now.Sub(r.lanes.Backbone().Heard(name))
}

// noteSilent updates silentAt.
func (r *Routes) noteSilent(now time.Time) {
	for _, name := range r.layout.Names() {
		if name != r.layout.Self() && (r.lanes.Backbone().IsQuiet(name) || r.silenceOf(now, name) > doubtAfter) {
			r.silentAt[name] = now
		}
	}
}

// isEstablished reports whether a broker has been up and heard for so long that all others should reach it.
//
// A broker that misses an established one counts as badly connected, and gives up its groups. A frozen broker F must
// therefore never count as established, or the healthy brokers that miss F would give up their groups.
//
// It would not be enough to check that this broker doesn't miss F, for two reasons. First, this broker ignores F's
// silence while its own machine is busy. Second, this broker stops missing F as soon as it hears F again, but the
// other brokers' reports about F stay valid for missedLifetime. So isEstablished demands that F was never silent
// during the last meetTime.
func (r *Routes) isEstablished(now time.Time, name string) bool {
	if name == r.layout.Self() {
		return r.hasListened(now)
	}
	peer := r.peers.get(name)
	return peer.state != peerAway && now.Sub(peer.since) > meetTime && now.Sub(r.silentAt[name]) > meetTime
}

// datagrams returns the encoded reports for each living broker. REQUIRES: mu held.
func (r *Routes) datagrams(now time.Time) map[string][]byte {
	if len(r.mu.routes) == 0 {
		return nil
	}
	datagrams := make(map[string][]byte)
	for _, to := range r.peers.LivingOthers() {
		for known := range r.mu.routes {
			if report, isDue := r.reportFor(now, to, known); isDue {
				datagrams[to] = r.appendReport(datagrams[to], report)
			}
		}
	}
	return datagrams
}

// reportFor returns the report, if any, that a recipient gets about a known broken route. REQUIRES: mu held.
func (r *Routes) reportFor(now time.Time, to string, known brokenRoute) (report brokenRoute, isDue bool) {
	self := r.layout.Self()
	switch {
	case known.by == self:
		return known, true
	case !r.mu.routes[known].directly: // Only direct reports are relayed, so none travels in a circle.
		return brokenRoute{}, false
	case r.isReported(brokenRoute{by: known.by, missed: to}): // The reporter can't tell the recipient itself.
		return known, true
	case known.by == to && known.missed != self && r.isEstablished(now, known.missed):
		return known.reversed(), true // This tells the reporter that the missed broker is alive.
	}
	return brokenRoute{}, false
}

// isReported reports whether a route is known to be broken. REQUIRES: mu held.
func (r *Routes) isReported(route brokenRoute) bool {
	_, isReported := r.mu.routes[route]
	return isReported
}

func (r *Routes) appendReport(dst []byte, route brokenRoute) []byte {
	return elect.AppendMessage(dst, elect.Message{Kind: elect.LeaderMissing, Group: r.layout.VolatileGroup(route.missed), Name: route.by})
}

// parseReport is the reverse of appendReport. It accepts only another member's report about a member.
func (r *Routes) parseReport(m elect.Message) (route brokenRoute, ok bool) {
	names := r.layout.Names()
	if m.Kind != elect.LeaderMissing || m.Group < entry.Volatile {
		return brokenRoute{}, false
	}
	if !slices.Contains(names, m.Name) || m.Name == r.layout.Self() {
		return brokenRoute{}, false
	}
	missed := r.layout.BrokersOf(m.Group) // An in-memory group has one broker.
	if len(missed) == 0 || !slices.Contains(names, missed[0]) {
		return brokenRoute{}, false
	}
	return brokenRoute{by: m.Name, missed: missed[0]}, true
}

// Receive handles another broker's report of a broken route.
func (r *Routes) Receive(now time.Time, from string, m elect.Message) {
	route, ok := r.parseReport(m)
	if !ok {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	isDirect := route.by == from
	if isDirect || !r.mu.routes[route].directly { // A relayed report never replaces a direct one.
		r.mu.routes[route] = heardOf{at: now, directly: isDirect}
	}
}

// countMissed drops the reports that have expired or are stale (see missedByAll), and counts for each broker how many
// others miss it. If A misses B and B is established, the route between them must be broken. So A counts as missed too,
// even before B reports that it misses A.
// REQUIRES: mu held.
func (r *Routes) countMissed(now time.Time) {
	r.dropOldReports(now)
	counts := make(map[string]int)
	for route := range r.mu.routes {
		counts[route.missed]++
		if !r.isReported(route.reversed()) && r.isEstablished(now, route.missed) {
			counts[route.by]++
		}
	}
	r.mu.counts = nil
	if len(counts) > 0 {
		r.mu.counts = counts
	}
}

// dropOldReports drops the expired reports, and then the stale ones. Whether a report is stale depends on the others, so
// all are judged before any is dropped. REQUIRES: mu held.
func (r *Routes) dropOldReports(now time.Time) {
	maps.DeleteFunc(r.mu.routes, func(_ brokenRoute, heard heardOf) bool { return now.Sub(heard.at) > missedLifetime })
	var stale []brokenRoute
	for route, heard := range r.mu.routes {
		if !heard.directly && r.missedByAll(route.by) {
			stale = append(stale, route)
		}
	}
	for _, route := range stale {
		delete(r.mu.routes, route)
	}
}

// missedByAll reports whether every living broker misses the named broker. If so, reports relayed
// on that broker's behalf are stale: they were sent before all brokers had noticed its death.
// REQUIRES: mu held.
func (r *Routes) missedByAll(name string) bool {
	for _, by := range append(r.peers.LivingOthers(), r.layout.Self()) {
		if by != name && !r.isReported(brokenRoute{by: by, missed: name}) {
			return false
		}
	}
	return true
}

// Missed maps each broker to the number of living brokers that miss it. It returns nil if no broker is missed. The
// elections use these numbers to move leadership to a well-connected broker. The caller must not modify the map.
func (r *Routes) Missed() map[string]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.counts
}

// Lives reports whether the named broker is alive: this broker reaches it, other brokers relay its reports, or its
// route is only switching to encryption.
func (r *Routes) Lives(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isReported(brokenRoute{by: name, missed: r.layout.Self()}) || r.peers.Trusted(name) || r.lanes.Backbone().IsSwitching(name)
}

// isLostToAll reports whether no living broker has a sign of life from the named one.
func (r *Routes) isLostToAll(name string) bool {
	if r.Lives(name) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.missedByAll(name)
}

// Switching returns the brokers that may have clients, and whose routes to this broker are switching to encryption.
func (r *Routes) Switching() (names []string) {
	for _, name := range r.layout.Names() {
		if r.lanes.Backbone().IsSwitching(name) && !r.layout.IsStandby(name) && !r.peers.IsWiped(name) {
			names = append(names, name)
		}
	}
	return names
}

// Heard returns when a trusted broker was last heard from, and zero for other brokers.
func (r *Routes) Heard(name string) time.Time {
	if !r.peers.Trusted(name) {
		return time.Time{}
	}
	return r.lanes.Backbone().Heard(name)
}
