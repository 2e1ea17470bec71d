package backbone

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/host/pulse"
	"github.com/mirrormq/mirrormq/internal/host/starvation"
)

const (
	tickEvery  = 50 * time.Millisecond
	idleTick   = 100 * time.Millisecond // replaces tickEvery while no lane has data in flight
	aloneTick  = time.Second            // replaces tickEvery while there are no peers
	helloEvery = 100 * time.Millisecond
	lateAfter  = 250 * time.Millisecond // a tick this late means that the process was paused
	// deadFactor multiplies Config.Silence. A lane that stays closed for that long is dead. A route
	// reconnects in 1 s.
	deadFactor = 3
)

// event reports a change of a peer to the membership's goroutine.
type event struct {
	kind        eventKind
	peer        uint8
	epoch       uint64
	incarnation uint64
	heard       uint64
	pair        uint64 // see pairOf
	direct      bool   // the peer receives this broker's hellos directly, not through a relay
	quiet       bool   // the peer offers to be quiet
	deaf        bool   // the peer gets this broker's knocks, but not its hellos
	via         uint8  // the broker that relayed the hello, or noDetour
}

type eventKind uint8

const (
	eventHello eventKind = iota
	eventLeave
	eventLeft
	eventUnreachable
	eventRouteLost
	eventPeerAdded // there is a new peer
	eventAlert     // a broker has found a peer overdue
	eventKnock
)

// membership tracks which peers are up. Its goroutine owns the peers' state, and calls
// Handler.PeerUp and Handler.PeerDown.
type membership struct {
	b        *Backbone
	events   chan event
	leave    chan chan struct{} // requests a planned stop; the channel in the request is closed once all live peers have acked the stop
	removals chan removal
	stop     chan struct{}
	done     chan struct{}

	peers        [maxBrokers]peer        // by broker number; this broker's own entry is unused
	paths        [maxBrokers]*peerPath   // by broker number; m.path creates each entry on first use
	packets      [maxBrokers]packetCheck // by broker number
	padding      []byte                  // the frame, or nil before its first use
	leaving      chan struct{}
	leaveUnacked map[uint8]bool // peers that have not acked this broker's planned stop
	helloSlot    int64          // the time slot (of length helloEvery) in which all peers were last sent a hello
	hellos       int            // number of rounds of hellos so far
	quiet        quietPairs
}

func newMembership(b *Backbone) *membership {
	return &membership{
		b: b, events: make(chan event, 1024), leave: make(chan chan struct{}), removals: make(chan removal),
		stop: make(chan struct{}), done: make(chan struct{}),
	}
}

// path returns the path state for peer n.
func (m *membership) path(n uint8) *peerPath {
	if m.paths[n] == nil {
		m.paths[n] = newPath(time.Now())
	}
	return m.paths[n]
}

// post queues an event, or drops it if the queue is full. Dropping is safe: either the event is
// repeated, or the peer times out with the same effect.
func (m *membership) post(e event) {
	select {
	case m.events <- e:
	default:
	}
}

func (m *membership) run() {
	defer close(m.done)
	interval := tickEvery
	ticker := pulse.New(interval)
	defer ticker.Stop()
	last := time.Now()
	starved := starvation.New()
	m.helloAll()
	for {
		select {
		case <-m.stop:
			return
		case e := <-m.events:
			m.handle(e, time.Now())
			if interval == aloneTick && len(m.b.roster().others) > 0 {
				interval, last = tickEvery, time.Now()
				ticker.Next(interval)
			}
		case known := <-m.leave:
			m.startLeave(known)
		case r := <-m.removals:
			m.remove(r.name)
			close(r.forgotten)
		case <-ticker.C:
			// Don't use the ticker's timestamp: it is stale after a pause of this process.
			now := time.Now()
			late := now.Sub(last) - interval
			if m.b.config.Bus == nil && starved.Look(now, late) { // In virtual time, a wait for a processor delays nothing.
				m.markBusy(now)
			}
			if late < lateAfter {
				late = 0
			}
			last = now
			interval = m.tick(now, late)
			ticker.Next(interval)
		}
	}
}

// markBusy is called while this broker is starved of CPU. A starved broker needs the longer timeouts
// for a busy machine, because other threads may wait long for a processor even while the ticks are
// nearly on time. Those timeouts apply only after this process has paused twice, so markBusy pretends
// that two pauses have just happened.
func (m *membership) markBusy(now time.Time) {
	for _, n := range m.b.roster().others {
		m.peers[n].paused, m.path(n).paused = [2]time.Time{now, now}, now
	}
}

func (m *membership) handle(e event, now time.Time) {
	if e.kind == eventPeerAdded {
		m.helloAll()
		return
	}
	r := m.b.roster()
	if !r.has(e.peer) || ((e.kind == eventHello || e.kind == eventKnock) && e.pair != r.pairs[e.peer]) {
		return // The peer has left, or its slot now belongs to another broker.
	}
	p := &m.peers[e.peer]
	switch e.kind {
	case eventHello:
		if e.via != noDetour && !r.has(e.via) {
			return // A removed broker may still forward hellos, but it must not become the relay.
		}
		m.receiveOffer(e, now)
		m.path(e.peer).hello(now, e.via, e.direct)
		if e.via == noDetour {
			m.packets[e.peer].knocks = 0
		} else {
			m.choosePath(e.peer, now) // Choose now, before the direct route is reported lost again.
			if !p.up && !m.b.detours.has(e.peer) {
				return // The lanes would open over the cut route, and that would take the peer down again.
			}
		}
		m.apply(e.peer, p.hello(now, e.epoch, e.incarnation, e.heard == m.b.epoch), "it no longer hears this broker, or was restarted")
	case eventLeave:
		c := p.leave(now, e.epoch)
		if c.down {
			m.b.left[e.peer].Store(true)
		}
		m.apply(e.peer, c, "it announced its stop")
		m.b.control(Beats, e.peer, kindLeft, control{yours: e.epoch})
	case eventRouteLost:
		m.hello(e.peer, nil)
		for _, c := range m.b.conns {
			c.out.probeIfOpen(e.peer)
		}
	case eventUnreachable:
		m.loseRoute(e.peer, now)
	case eventAlert:
		m.quiet.alertUntil = now.Add(alertFor)
		m.updateQuiet(now, 0)
	case eventKnock:
		m.receiveKnock(e, now)
	case eventLeft:
		m.leaveAcked(e.peer)
	}
}

// loseRoute is called when the direct route to a peer has closed. The peer is down, unless a relay reaches it.
func (m *membership) loseRoute(n uint8, now time.Time) {
	p := &m.peers[n]
	if p.up && !m.b.detours.has(n) {
		// On a busy machine, the proof of a detour can take longer than a silent route stays open.
		m.path(n).loseRoute(now)
		m.choosePath(n, now)
	}
	if m.b.detours.has(n) {
		return
	}
	c := p.unreachable()
	if c.down {
		m.b.redialSoon(n)
	}
	m.apply(n, c, "its route is lost")
	m.leaveAcked(n)
}

// apply carries out a change of a peer's state.
func (m *membership) apply(n uint8, c change, why string) {
	p, name := &m.peers[n], m.b.name(n)
	if c.down {
		m.quiet.unwatched &^= 1 << n // The peer may come back with a release that knows no offers.
		m.b.heardBy[n].Store(0)
		wasUp := m.b.epochs[n].Swap(0) != 0
		m.b.dead[n].Store(0)
		for _, conn := range m.b.conns {
			conn.out.down(n)
			conn.in.down(n)
		}
		if wasUp {
			m.b.config.Logger.Info("a broker is down", "broker", name, "because", why)
			m.b.config.Handler.PeerDown(name)
		}
		m.leaveAcked(n)
	}
	if c.up && m.leaving == nil {
		m.b.left[n].Store(false)
		m.b.noteHeard(n)
		m.b.heardBy[n].Store(p.epoch)
		m.b.epochs[n].Store(p.epoch)
		for _, conn := range m.b.conns {
			conn.out.up(n, p.epoch)
		}
		m.b.config.Logger.Info("a broker is up", "broker", name)
		m.b.config.Handler.PeerUp(name, p.incarnation)
	}
	if c.answer {
		m.hello(n, nil)
	}
}

// tick does the periodic work and returns the time until the next tick.
func (m *membership) tick(now time.Time, late time.Duration) (interval time.Duration) {
	others := m.b.roster().others
	for _, n := range others {
		p := &m.peers[n]
		m.apply(n, p.tick(now, late, m.b.allowedSilence(n, m.b.config.Silence)), "it is silent")
	}
	m.choosePaths(now, late)
	if slot := now.UnixNano() / int64(helloEvery); slot != m.helloSlot || late > 0 { // Send hellos on the first tick of each time slot.
		skipped := m.b.quiet.Load()
		if slot/quietSlots != m.helloSlot/quietSlots {
			skipped = 0
		}
		m.helloSlot = slot
		m.hellos++
		m.beatAll(skipped)
		m.leaveAll()
		for _, c := range m.b.conns {
			c.in.tick()
		}
	}
	interval = idleTick
	if len(others) == 0 {
		interval = aloneTick
	}
	var opening, overdue uint64
	patience := m.patience(now, others)
	if u := m.b.uplink; u != nil {
		u.dialer.isBusy.Store(patience > overdueAfter)
	}
	for _, c := range m.b.conns {
		awaited := c.out.tick(now, late, patience)
		if awaited.opening|awaited.unacked != 0 {
			interval = tickEvery
		}
		opening |= awaited.opening
		overdue |= awaited.overdue
	}
	for _, n := range others {
		if m.peers[n].up && (hasBit(opening, n) || m.b.epochs[n].Load() == 0) {
			m.checkLanes(n, now)
		}
	}
	m.tickQuiet(now, patience, overdue)
	m.tickPackets(now, overdue)
	return interval
}

// checkLinks marks a peer as down if its lane in any traffic class is dead, even though the peer's
// hellos arrive. If the peer stayed up, users of that class would wait forever. The peer may
// not have noticed the dead lane, so this broker still accepts the peer's messages. This broker also
// keeps trying to open the lanes.
func (m *membership) checkLanes(n uint8, now time.Time) {
	closed, longest := 0, time.Duration(0)
	var class Class
	for _, c := range m.b.conns {
		if d, is := c.out.closedFor(n, now); is {
			closed++
			if d >= longest {
				class, longest = c.class, d
			}
		}
	}
	name, isUp := m.b.name(n), m.b.epochs[n].Load() != 0
	switch {
	case isUp && longest > deadFactor*m.b.config.Silence:
		m.b.config.Logger.Warn("a broker is alive, but counts as down: one of the connections to it stays closed", "broker", name, "class", class.String())
		m.b.epochs[n].Store(0)
		m.b.dead[n].Store(uint32(class) + 1)
		for _, c := range m.b.conns {
			c.out.up(n, m.peers[n].epoch)
		}
		m.b.config.Handler.PeerDown(name)
	case !isUp && closed == 0:
		m.b.dead[n].Store(0)
		m.apply(n, change{up: true}, "")
	}
}

func (m *membership) helloAll() {
	for _, n := range m.b.roster().others {
		m.hello(n, nil)
	}
}

// beatAll is like helloAll but attaches the payload from Config.Beat. It leaves out a set of peers.
func (m *membership) beatAll(skipped uint64) {
	beat := m.b.config.Beat()
	for _, n := range m.b.roster().others {
		if !hasBit(skipped, n) {
			m.hello(n, beat)
		}
	}
}

// hello sends a hello to one peer, and attaches the given payload if the peer is up. Each hello is a
// separate NATS publish, so that the embedded NATS server can report "no responders" immediately.
func (m *membership) hello(n uint8, beat []byte) {
	if m.leaving != nil {
		return
	}
	w, now := m.path(n), time.Now()
	offers := hasBit(m.quiet.offers(now), n)
	m.quiet.sent = withBit(m.quiet.sent, n, offers)
	hello := appendControl(nil, m.b.head(kindHello), control{
		incarnation: m.b.config.Incarnation, heard: m.peers[n].heardEpoch(),
		pair:   m.b.roster().pairs[n],
		direct: m.b.config.Detours() && now.Sub(w.heard) <= detourAfter,
		quiet:  offers,
	})
	frame := hello
	if len(beat) > 0 && m.b.epochs[n].Load() != 0 {
		frame = appendBeat(hello, beat)
	}
	m.pad(n, now)
	m.b.conns[Beats].w.control(item{subject: m.b.subject(Beats, 1<<n), reply: m.b.noRespondersReply(Beats, n), bytes: frame})
	m.helloOnDetours(n, frame)
}

// startLeave announces a planned stop to all peers that are up.
func (m *membership) startLeave(known chan struct{}) {
	m.leaving, m.leaveUnacked = known, map[uint8]bool{}
	for _, n := range m.b.roster().others {
		if m.peers[n].up {
			m.leaveUnacked[n] = true
		}
	}
	m.leaveAll()
	m.checkLeave()
}

// leaveAll repeats the announcement of the planned stop to the peers that have not answered.
func (m *membership) leaveAll() {
	for n := range m.leaveUnacked {
		m.b.control(Beats, n, kindLeave, control{})
	}
}

// leaveAcked records that a peer knows of the planned stop, or that the peer is down.
func (m *membership) leaveAcked(n uint8) {
	if m.leaving != nil {
		delete(m.leaveUnacked, n)
		m.checkLeave()
	}
}

func (m *membership) checkLeave() {
	if len(m.leaveUnacked) == 0 {
		select {
		case <-m.leaving:
		default:
			close(m.leaving)
		}
	}
}
