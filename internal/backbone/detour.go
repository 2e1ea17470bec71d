package backbone

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// Detours. While the way to a peer is cut, a broker that both ends reach passes their frames on.
// Neither end needs to trust it with more than that: numbers, acks and credit of a link are
// between its ends, which notice what gets lost on the detour as they do elsewhere.
//
// A hello says whether its sender has lately heard the recipient's straight, that is without a
// detour. So each end knows whether both directions work. If not, both send their hellos by way of
// all others too, and take the first way on which the peer's arrive.

const (
	// detourAfter is how long the straight way must be silent. It is below the time after which
	// the owner's leaders move away from a broker that not all reach.
	detourAfter = 300 * time.Millisecond
	// provedAfter is for how long hellos have to come by way of others alone. Where the peer stood still, or is
	// slow, those that went straight come with them.
	provedAfter = 200 * time.Millisecond
	// busyProvedAfter replaces provedAfter for busyFor after a pause of this process. On a busy machine
	// hellos come late on any way, and each change of ways breaks the links.
	busyProvedAfter = 2 * time.Second
	busyFor         = 10 * time.Second
	// straightFor is how long the straight way has to work before it is taken again.
	straightFor = time.Second
	// firstDetourAfter is how long a broker that has started tries the straight ways alone: each
	// route is tried about once a second.
	firstDetourAfter = 2 * time.Second
	// searchEvery is in how many hellos to a peer that is down one goes by way of others.
	searchEvery = 5
)

// peerWay is how a peer is reached. It is pure: time is an argument.
type peerWay struct {
	heard  time.Time             // the last hello that came straight
	mutual time.Time             // the last one that said the same of this broker's
	since  time.Time             // since when these come without a gap
	by     [maxBrokers]time.Time // by broker number: the last hello that came by way of it
	others time.Time             // the first hello by way of another since the last mutual one, zero for none
	paused time.Time             // the end of this process's last pause
	via    uint8                 // the broker that passes frames on, noDetour for none
}

const noDetour = maxBrokers

func newWay(now time.Time) *peerWay {
	return &peerWay{mutual: now.Add(firstDetourAfter - detourAfter), via: noDetour}
}

// hello notes a hello of the peer. via is the broker that has passed it on, noDetour for none;
// hearsUs is whether the peer hears this broker straight.
func (w *peerWay) hello(now time.Time, via uint8, hearsUs bool) {
	if via != noDetour {
		if w.by[via] = now; w.others.IsZero() {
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

// pause adds the time for which this process stood still: that others were not heard meanwhile
// does not prove that a way is cut, nor that one which is cut works.
func (w *peerWay) pause(now time.Time, late time.Duration) {
	if late == 0 {
		return
	}
	if w.via == noDetour {
		w.heard, w.mutual = w.heard.Add(late), w.mutual.Add(late)
	}
	for n := range w.by {
		w.by[n] = w.by[n].Add(late)
	}
	w.others, w.paused = time.Time{}, now
}

// isDetourProved reports whether hellos have come only by way of others for long enough.
func (w *peerWay) isDetourProved(now time.Time) bool {
	needed := provedAfter
	if now.Sub(w.paused) < busyFor {
		needed = busyProvedAfter
	}
	return !w.others.IsZero() && now.Sub(w.others) >= needed
}

// isCut reports whether one of the straight way's directions does not work.
func (w *peerWay) isCut(now time.Time) bool { return now.Sub(w.mutual) > detourAfter }

// choose decides whether the peer is reached straight, and otherwise by way of whom.
func (w *peerWay) choose(now time.Time) uint8 {
	switch {
	case !w.isCut(now) && (w.via == noDetour || now.Sub(w.since) > straightFor):
		w.via = noDetour
	case w.via == noDetour && !w.isDetourProved(now):
	case w.via == noDetour || now.Sub(w.by[w.via]) > detourAfter:
		for n := range w.by { // If there is none the last one is as good as the straight way.
			if now.Sub(w.by[n]) <= detourAfter {
				w.via = uint8(n)
				break
			}
		}
	}
	return w.via
}

// detours are the peers that are reached by way of another, for whoever publishes.
type detours struct {
	set atomic.Uint64             // of their numbers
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

// chooseWays looks for detours where the straight way is cut, and ends those that are no longer
// needed.
func (m *membership) chooseWays(now time.Time, late time.Duration) {
	allowed := m.b.config.Detours()
	for _, n := range m.b.roster().others {
		w := m.way(n)
		if w.pause(now, late); !allowed {
			w.mutual = now
		}
		m.chooseWay(n, now)
	}
}

func (m *membership) chooseWay(n uint8, now time.Time) {
	via := m.way(n).choose(now)
	switch {
	case !m.b.detours.take(n, via):
	case via == noDetour:
		m.b.config.Logger.Info("a broker is no longer reached by way of another", "broker", m.b.name(n))
	default:
		m.b.config.Logger.Warn("the way to a broker is cut: another passes on what they send", "broker", m.b.name(n), "by way of", m.b.name(via))
	}
}

// helloOnDetours sends a hello to a peer by way of all others, if the straight way is cut.
func (m *membership) helloOnDetours(n uint8, hello []byte) {
	if !m.b.config.Detours() || !m.way(n).isCut(time.Now()) && !m.b.detours.has(n) ||
		m.b.epochs[n].Load() == 0 && m.hellos%searchEvery != 0 {
		return
	}
	for _, v := range m.b.roster().others {
		if v != n && m.b.epochs[v].Load() != 0 && !m.b.detours.has(v) {
			m.b.conns[Beats].w.control(m.b.passOn(Beats, n, v, hello))
		}
	}
}

// passOn is a frame on its way to the broker that passes it on.
func (b *Backbone) passOn(c Class, to, via uint8, frame []byte) item {
	bytes := append(appendHead(make([]byte, 0, detourSize+len(frame)), b.head(kindDetour)), to, via)
	return item{subject: b.subject(c, 1<<via), bytes: append(bytes, frame...)}
}

// publishOnDetours publishes an item to those of its recipients that are reached by way of others,
// and returns what is left of it; without a subject if that is nothing. It is called on the
// writer's goroutine.
func (c *conn) publishOnDetours(i item, set uint64) item {
	for left := set; left != 0; left &= left - 1 {
		n := uint8(bits.TrailingZeros64(left))
		// What gets lost is found out by the ends of the link.
		_ = c.bus.publish(c.b.passOn(c.class, n, uint8(c.b.detours.via[n].Load()), i.bytes))
	}
	i.to &^= set
	i.subject = ""
	if i.to != 0 {
		i.subject = c.b.subject(c.class, i.to)
	}
	return i
}

// receiveOnDetour takes a frame that came by way of another broker, or passes it on. whole is all
// of it.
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
	case via == c.b.self:
		c.w.ordered(item{subject: c.b.subject(c.class, 1<<to), bytes: whole})
	}
}
