package backbone

import (
	"crypto/rand"
	"time"
)

// Padding. A network with a wrong MTU loses large packets and passes small ones. A TCP connection then
// stalls at its first large packet. Hellos are small and have a connection of their own, so they would
// go on, and the peer would stay up while no data reaches it.
//
// So some hellos follow a large frame that the receiver ignores. If that padding is lost, the hellos stall
// behind it. The route is then cut like any other: it gets a detour, or the peer goes down. A rejected
// alternative was a probe with a timeout of its own, but that can't tell a slow network from a faulty one.
//
// Knocks only explain such a cut to the operator. They are small frames on another connection.

const (
	// paddingSize fills a jumbo frame, the largest packet that networks commonly carry.
	paddingSize = 9216
	// A hello is padded every padIdleEvery, and every padOverdueEvery while the peer's acks are overdue.
	padIdleEvery    = 10 * time.Second
	padOverdueEvery = time.Second

	// knockEvery is the time between two knocks while the direct route is not in use.
	knockEvery = 500 * time.Millisecond
	// provingKnocks is how many knocks must arrive without a hello. They outlast the redial of a lost route.
	provingKnocks = 12
	// knocksExpire is the pause after which earlier knocks no longer count.
	knocksExpire = 10 * time.Second
)

// packetCheck tracks whether large packets pass between this broker and one peer. It reads no clock: its
// methods take the time as an argument.
type packetCheck struct {
	padded, knocked time.Time // when this broker last sent each
	isOverdue       bool      // an ack of the peer is overdue

	knocks    int       // the peer's knocks since its last direct hello
	lastKnock time.Time // when the last of those arrived
	losesOut  bool      // the peer's last knock has said that it gets no hellos
}

// takePadding reports whether the next hello needs padding. While the direct route is not in use, every
// hello does, because each new connection would otherwise bring the peer up until its first large packet.
func (c *packetCheck) takePadding(now time.Time, isDirect bool) bool {
	every := padIdleEvery
	if c.isOverdue {
		every = padOverdueEvery
	}
	if isDirect && now.Sub(c.padded) < every {
		return false
	}
	c.padded = now
	return true
}

// knock counts a knock of the peer, and reports whether it proves that the peer's large packets are lost.
// It does that once until the next direct hello.
func (c *packetCheck) knock(now time.Time) bool {
	pause := now.Sub(c.lastKnock)
	if pause < knockEvery/2 { // The knocks were held up, and the hellos may follow.
		return false
	}
	if pause > knocksExpire {
		c.knocks = 0
	}
	c.knocks++
	c.lastKnock = now
	return c.knocks == provingKnocks
}

func (c *packetCheck) losesIn() bool { return c.knocks >= provingKnocks }

// newPadding returns the padding frame. Its bytes are random, so that no compression shrinks it.
func newPadding(h head) []byte {
	frame := appendHead(make([]byte, 0, paddingSize), h)[:paddingSize]
	_, _ = rand.Read(frame[headSize:]) // It never fails.
	return frame
}

// isDirect reports whether a peer is up without a detour.
func (m *membership) isDirect(n uint8) bool { return m.peers[n].up && !m.b.detours.has(n) }

// pad sends the padding for a direct hello, if that is due. A quiet pair needs none: the pairs that watch
// each other include every broker, and their alert wakes the others.
func (m *membership) pad(n uint8, now time.Time) {
	if m.b.isQuiet(n) || !m.packets[n].takePadding(now, m.isDirect(n)) {
		return
	}
	if m.padding == nil {
		m.padding = newPadding(m.b.head(kindPadding))
	}
	size := min(paddingSize, headSize+m.b.frameSize(headSize))
	m.b.conns[Beats].w.control(item{subject: m.b.subject(Beats, 1<<n), bytes: m.padding[:size]})
}

// tickPackets records the set of peers whose acks are overdue, and sends the knocks that are due. They use
// the class Transfer, whose direct route carries nothing else while the peer is down or has a detour.
func (m *membership) tickPackets(now time.Time, overdue uint64) {
	r := m.b.roster()
	for _, n := range r.others {
		c := &m.packets[n]
		c.isOverdue = hasBit(overdue, n)
		if m.isDirect(n) || m.leaving != nil || now.Sub(c.knocked) < knockEvery {
			continue
		}
		c.knocked = now
		knock := appendControl(nil, m.b.head(kindKnock), control{pair: r.pairs[n], deaf: c.losesIn()})
		m.b.conns[Transfer].w.control(item{subject: m.b.subject(Transfer, 1<<n), bytes: knock})
	}
}

// receiveKnock logs each faulty direction once. Both ends do.
func (m *membership) receiveKnock(e event, now time.Time) {
	c, self, peer := &m.packets[e.peer], m.b.config.Name, m.b.name(e.peer)
	if c.knock(now) {
		m.warnOfLargePackets(peer, self)
	}
	if e.deaf && !c.losesOut {
		m.warnOfLargePackets(self, peer)
	}
	c.losesOut = e.deaf
}

func (m *membership) warnOfLargePackets(from, to string) {
	m.b.config.Logger.Warn("the network between two brokers loses large packets, and passes small ones: check the MTU of both hosts, and of all between them",
		"from", from, "to", to)
}
