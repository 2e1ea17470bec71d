package backbone

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// Detours. While the route between two brokers is cut, a third broker that both can reach relays
// their frames. This relay only forwards the frames. A lane's sequence numbers, acks and credit work
// end to end, so losses on a detour are detected like any other losses.
//
// Brokers periodically send each other small frames called hellos. A hello says whether its sender
// has recently received a direct hello from the recipient. Each end thus knows whether both
// directions work. If one direction fails, both ends also send their hellos through some other
// brokers. Each end then uses the first relay that delivers the peer's hellos.

const (
	// detourAfter is how long the direct route must be silent to count as cut. It is shorter than the
	// time after which package leaders moves leadership away from a partly reachable broker.
	detourAfter = 300 * time.Millisecond
	// provedAfter is how long a peer's hellos must arrive only through relays before a detour is used.
	// If the peer was merely paused or slow, its direct hellos arrive together with the relayed ones.
	provedAfter = 200 * time.Millisecond
	// If this process has been paused, busyProvedAfter replaces provedAfter for a period of busyFor.
	// On a busy machine hellos are late on every path, and each change of path breaks the lanes.
	busyProvedAfter = 2 * time.Second
	busyFor         = 10 * time.Second
	// directFor is how long the direct route must work before it replaces a relay that works too.
	directFor = time.Second
	// firstDetourAfter is how long a newly started broker tries only direct routes. Each route is
	// dialed about once a second.
	firstDetourAfter = 2 * time.Second
	// searchEvery limits the hellos that are relayed to a peer that is down and has sent no hello on
	// any path for searchAfter: only one hello in searchEvery is relayed.
	searchEvery = 5
	searchAfter = time.Second
	// maxRelays bounds the relays of one hello. In an overloaded cluster all routes look cut. Without the
	// bound, the hellos would grow with the cube of the cluster's size, and keep it overloaded.
	maxRelays = 3
)

// peerPath chooses the path to a peer. It reads no clock: its methods take the time as an argument.
type peerPath struct {
	alive  time.Time             // time of the last hello on any path
	heard  time.Time             // time of the last direct hello
	mutual time.Time             // time of the last mutual hello: a direct hello in which the peer reports that it hears this broker directly
	since  time.Time             // start of the current unbroken series of mutual hellos
	by     [maxBrokers]time.Time // for each broker number, the time of the last hello relayed by that broker
	others time.Time             // time of the first relayed hello since the last mutual hello, or zero
	paused time.Time             // the end of this process's last pause
	via    uint8                 // the current relay, or noDetour
	tried  int                   // counts the relays that searches have tried
}

const noDetour = maxBrokers

func newPath(now time.Time) *peerPath {
	return &peerPath{mutual: now.Add(firstDetourAfter - detourAfter), via: noDetour}
}

// hello records a hello from the peer. via is the broker that relayed the hello, or noDetour.
// hearsUs is true if the peer hears this broker directly.
func (w *peerPath) hello(now time.Time, via uint8, hearsUs bool) {
	w.alive = now
	if via != noDetour {
		w.by[via] = now
		if w.others.IsZero() {
			w.others = now
		}
		return
	}
	w.heard = now
	if hearsUs {
		if now.Sub(w.mutual) > detourAfter {
			w.since = now
		}
		w.mutual, w.others = now, time.Time{}
	}
}

// presume sets the time until which the direct route counts as working, for a peer that owes no hello.
func (w *peerPath) presume(until time.Time) { w.heard, w.mutual = until, until }

// pause adjusts the recorded times after this process was paused, so that the paused time does not
// count. A pause must neither make a working route look cut, nor make a cut route look healthy.
func (w *peerPath) pause(now time.Time, late time.Duration) {
	if late == 0 {
		return
	}
	if w.via == noDetour {
		w.heard, w.mutual = w.heard.Add(late), w.mutual.Add(late)
	}
	for n := range w.by {
		w.by[n] = w.by[n].Add(late)
	}
	// The proof of a detour goes on. If it began anew, a broker that pauses often would never finish it.
	if !w.others.IsZero() {
		w.others = w.others.Add(min(late, now.Sub(w.others))) // The hello may have arrived after the pause.
	}
	w.paused = now
}

// isDetourProved reports whether hellos have arrived only through relays for long enough to justify
// a detour.
func (w *peerPath) isDetourProved(now time.Time) bool {
	needed := provedAfter
	if w.isBusy(now) {
		needed = busyProvedAfter
	}
	return !w.others.IsZero() && now.Sub(w.others) >= needed
}

func (w *peerPath) isBusy(now time.Time) bool { return now.Sub(w.paused) < busyFor }

// isBroken reports whether the direct route fails in either direction.
func (w *peerPath) isBroken(now time.Time) bool { return now.Sub(w.mutual) > detourAfter }

// choose returns the relay to use for the peer, or noDetour for the direct route.
func (w *peerPath) choose(now time.Time) uint8 {
	hasWorkingRelay := w.via != noDetour && now.Sub(w.by[w.via]) <= detourAfter
	switch {
	case !w.isBroken(now) && (!hasWorkingRelay || now.Sub(w.since) > directFor):
		w.via = noDetour
	case w.via == noDetour && !w.isDetourProved(now):
	case !hasWorkingRelay:
		for n := range w.by { // If no relay works, keep the last one: the direct route is no better.
			if now.Sub(w.by[n]) <= detourAfter {
				w.via = uint8(n)
				break
			}
		}
	}
	return w.via
}

// loseRoute records that the direct route has closed. If the route was broken already, and the peer's hellos
// have come through relays since, the detour needs no further proof. It takes the relay of the latest hello.
//
// The route of a crashed peer works until it closes. Such a peer gets no detour, and so is down at once.
func (w *peerPath) loseRoute(now time.Time) {
	if !w.isBroken(now) || w.others.IsZero() {
		return
	}
	latest := w.mutual
	for n, relayed := range w.by {
		if relayed.After(latest) {
			w.via, latest = uint8(n), relayed
		}
	}
}

// relays chooses up to maxRelays of the candidates for a hello. It prefers the first ones that deliver the
// peer's hellos, so that both ends settle on the same relays. Until one does, it tries all in turn.
func (w *peerPath) relays(now time.Time, candidates []uint8) (chosen []uint8) {
	if len(candidates) <= maxRelays {
		return candidates
	}
	for _, v := range candidates {
		if len(chosen) < maxRelays && now.Sub(w.by[v]) <= detourAfter {
			chosen = append(chosen, v)
		}
	}
	if chosen != nil {
		return chosen
	}
	for range maxRelays {
		chosen = append(chosen, candidates[w.tried%len(candidates)])
		w.tried++
	}
	return chosen
}

// detours tells the writers which peers are reached through a relay.
type detours struct {
	set atomic.Uint64             // bit n is set if broker n needs a relay
	via [maxBrokers]atomic.Uint32 // by broker number
}

func (d *detours) take(n, via uint8) (changed bool) {
	before := d.set.Load()
	if via == noDetour {
		d.set.Store(before &^ (1 << n))
		return before != d.set.Load()
	}
	changed = d.via[n].Swap(uint32(via)) != uint32(via) || before&(1<<n) == 0
	d.set.Store(before | 1<<n)
	return changed
}

func (d *detours) has(n uint8) bool { return d.set.Load()&(1<<n) != 0 }

// choosePaths finds detours for cut routes, and ends detours that are no longer needed.
func (m *membership) choosePaths(now time.Time, late time.Duration) {
	allowed := m.b.config.Detours()
	for _, n := range m.b.roster().others {
		w := m.path(n)
		w.pause(now, late)
		if m.b.isQuiet(n) {
			w.presume(now)
		}
		if !allowed {
			w.mutual = now
		}
		m.choosePath(n, now)
	}
}

func (m *membership) choosePath(n uint8, now time.Time) {
	via := m.path(n).choose(now)
	switch {
	case !m.b.detours.take(n, via):
	case via == noDetour:
		m.b.config.Logger.Info("a broker is no longer reached through a relay", "broker", m.b.name(n))
	default:
		m.b.config.Logger.Warn("the route to a broker is cut: another broker relays the traffic",
			"broker", m.b.name(n), "relay", m.b.name(via), "busy", m.path(n).isBusy(now))
	}
}

// helloOnDetours sends a hello to a peer through other brokers if the direct route is cut.
func (m *membership) helloOnDetours(n uint8, hello []byte) {
	w, now := m.path(n), time.Now()
	if !m.b.config.Detours() || (!w.isBroken(now) && !m.b.detours.has(n)) ||
		(m.b.epochs[n].Load() == 0 && now.Sub(w.alive) > searchAfter && m.hellos%searchEvery != 0) {
		return
	}
	var candidates []uint8
	for _, v := range m.b.roster().others {
		if v != n && m.b.epochs[v].Load() != 0 && !m.b.detours.has(v) && !m.b.line(v).IsDistant {
			candidates = append(candidates, v)
		}
	}
	for _, v := range w.relays(now, candidates) {
		m.b.conns[Beats].w.control(m.b.wrapForRelay(Beats, n, v, hello))
	}
}

// wrapForRelay wraps a frame in a detour frame that is addressed to the given relay.
func (b *Backbone) wrapForRelay(c Class, to, via uint8, frame []byte) item {
	bytes := append(appendHead(make([]byte, 0, detourSize+len(frame)), b.head(kindDetour)), to, via)
	return item{subject: b.subject(c, 1<<via), bytes: append(bytes, frame...)}
}

// publishOnDetours publishes an item to the given set of recipients through their relays. It returns
// the item for the remaining recipients, with an empty subject if there are none. It is called on
// the writer's goroutine.
func (c *conn) publishOnDetours(i item, set uint64) item {
	for left := set; left != 0; left &= left - 1 {
		n := uint8(bits.TrailingZeros64(left))
		// The ends of the lane detect any loss.
		_ = c.bus.publish(c.b.wrapForRelay(c.class, n, uint8(c.b.detours.via[n].Load()), i.bytes))
	}
	i.to &^= set
	i.subject = ""
	if i.to != 0 {
		i.subject = c.b.subject(c.class, i.to)
	}
	return i
}

// receiveOnDetour unwraps a detour frame, or forwards it if this broker is the relay. whole is the
// entire frame, including its head.
func (c *conn) receiveOnDetour(h head, rest, whole []byte) {
	if len(rest) < detourSize || rest[0] >= maxBrokers || rest[1] >= maxBrokers {
		c.b.malformed(c.class, h.sender)
		return
	}
	to, via, frame := rest[0], rest[1], rest[detourSize-headSize:]
	switch inner, _, err := parseHead(frame); {
	case err != nil || inner.sender != h.sender || inner.kind == kindDetour || to == h.sender:
		c.b.malformed(c.class, h.sender)
	case to == c.b.self:
		c.receiveFrame(frame, via)
	case via == c.b.self && c.b.epochs[to].Load() != 0:
		// A peer that is down gets nothing. On a new connection, a relayed hello could overtake the padding.
		c.w.ordered(item{subject: c.b.subject(c.class, 1<<to), bytes: whole})
	}
}
