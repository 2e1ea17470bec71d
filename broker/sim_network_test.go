package broker

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
)

// simNetwork simulates the backbone. It gives only the guarantees that internal/backbone and its
// Handler document.
type simNetwork struct {
	s   *simulation
	cut map[[2]string]bool // the cut routes, keyed by sender and receiver
}

func newSimNetwork(s *simulation) *simNetwork {
	return &simNetwork{s: s, cut: make(map[[2]string]bool)}
}

const (
	simHelloInterval = 100 * time.Millisecond
	simSilence       = time.Second
	simLost          = 2 * time.Second // how long probes may go unanswered
)

func (n *simNetwork) heal() { clear(n.cut) }

// trouble isolates a broker, cuts some of its routes, or heals the network.
func (n *simNetwork) trouble(b *simBroker) {
	s := n.s
	if len(n.cut) > 0 && s.chance(2) {
		s.tell("network heals")
		n.heal()
		return
	}
	defer n.countCut()
	if s.chance(6) {
		n.part()
		return
	}
	if s.chance(5) {
		n.cutLink(b, s.brokers[s.random.IntN(len(s.brokers))])
		return
	}
	kind := s.random.IntN(4)
	s.tell("cut %s %d", b.name, kind)
	for _, other := range s.brokers {
		if other == b {
			continue
		}
		if kind < 2 || s.chance(2) {
			if kind != 1 {
				n.cut[[2]string{b.name, other.name}] = true
			}
			if kind != 2 {
				n.cut[[2]string{other.name, b.name}] = true
			}
		}
	}
	n.troubled()
}

// countCut counts nothing if chance has chosen no route between two brokers.
func (n *simNetwork) countCut() {
	for ends := range n.cut {
		if ends[0] != ends[1] {
			n.s.counts.cuts++
			return
		}
	}
}

// cutLink cuts the link between two brokers.
func (n *simNetwork) cutLink(a, b *simBroker) {
	n.s.tell("cut %s from %s", a.name, b.name)
	n.cut[[2]string{a.name, b.name}], n.cut[[2]string{b.name, a.name}] = true, true
	n.troubled()
}

// part separates all brokers: it breaks the connections between them and prevents new ones.
func (n *simNetwork) part() {
	n.s.tell("cut all")
	for _, b := range n.s.brokers {
		for _, other := range n.s.brokers {
			if b == other {
				continue
			}
			n.cut[[2]string{b.name, other.name}] = true
			if b.process != nil && other.process != nil {
				b.process.loses(other.process)
			}
		}
	}
	n.troubled()
}

// cuts reports whether any route from or to a broker is cut.
func (n *simNetwork) cuts(b *simBroker) bool {
	for ends, cut := range n.cut {
		if cut && slices.Contains(ends[:], b.name) {
			return true
		}
	}
	return false
}

func (n *simNetwork) troubled() {
	for _, b := range n.s.brokers {
		b.disturbed = n.s.now
	}
	n.s.troubled = n.s.now
}

func (n *simNetwork) delay() time.Duration {
	d := n.s.between(50*time.Microsecond, n.s.plan.slow)
	if !n.s.calm && n.s.chance(500) {
		d += n.s.between(0, 100*time.Millisecond)
	}
	return d
}

// gram sends a datagram, which may be lost.
func (n *simNetwork) gram(from *simProcess, to *simBroker, do func(*simProcess)) {
	s := n.s
	lost := n.cut[[2]string{from.of.name, to.name}] || (!s.calm && s.chance(s.plan.drop))
	if lost {
		return
	}
	s.after(n.delay(), func() {
		if p := to.process; p != nil && !n.cut[[2]string{from.of.name, to.name}] {
			p.handle(func() { do(p) })
		}
	})
}

// simBackbone is the backbone of one process. It implements carrier.
type simBackbone struct {
	*simNetwork
	p    *simProcess
	out  map[simLinkKey]*simOut
	in   map[simLinkKey]*simIn
	keys []simLinkKey
	beat func() []byte // returns the payload of a hello, the periodic sign of life between brokers
	// places maps the names of this broker and its peers to their backbone slots.
	places map[string]uint8
}

func newSimBackbone(n *simNetwork, p *simProcess) *simBackbone {
	b := &simBackbone{simNetwork: n, p: p, out: make(map[simLinkKey]*simOut), in: make(map[simLinkKey]*simIn)}
	for _, other := range n.s.brokers {
		if other == p.of {
			continue
		}
		for _, class := range []backbone.Class{backbone.Replication, backbone.Gateway, backbone.Transfer} {
			key := simLinkKey{class, other.name}
			b.keys = append(b.keys, key)
			b.out[key] = &simOut{to: other, down: true}
			b.in[key] = &simIn{}
		}
	}
	return b
}

// hello announces this process to the others, and maintains the links.
func (b *simBackbone) hello() {
	s, p := b.s, b.p
	beat := b.beat()
	for _, other := range s.brokers {
		if _, reached := b.places[other.name]; other == p.of || !reached {
			continue
		}
		if len(beat) > 0 && p.up[other.name] {
			b.gram(p, other, func(to *simProcess) { to.broker.cluster.Datagram(backbone.Beats, p.of.name, bytes.Clone(beat)) })
		}
		heard := p.heard[other.name]
		b.gram(p, other, func(to *simProcess) { to.backbone.hearsHello(p, heard) })
		if p.up[other.name] && s.now-p.last[other.name] > simSilence {
			b.down(other.name, "silence")
		}
	}
	for _, key := range b.keys {
		b.tend(key, b.out[key])
	}
}

// hearsHello handles a hello. The last argument is this broker's epoch as the sender knows it.
func (b *simBackbone) hearsHello(from *simProcess, heard uint64) {
	p, name := b.p, from.of.name
	if place, reached := b.places[name]; !reached || place != from.backbone.places[name] || p.heard[name] > from.epoch {
		return
	}
	known := p.heard[name] == from.epoch
	if !known && p.up[name] {
		b.down(name, "it was restarted")
	}
	p.heard[name], p.last[name] = from.epoch, b.s.now
	switch {
	case heard == p.epoch && !p.up[name]:
		b.up(from)
	case heard != p.epoch && p.up[name]:
		b.down(name, "the peer lost this broker")
		p.heard[name] = from.epoch // Without this, the two brokers could keep declaring each other lost.
	}
}

func (b *simBackbone) up(from *simProcess) {
	name := from.of.name
	b.s.tell("%s sees %s", b.p.of.name, name)
	b.p.up[name] = true
	for _, key := range b.keys {
		if key.name == name {
			b.renew(key, false)
		}
	}
	b.p.broker.cluster.PeerUp(name, from.incarnation)
}

func (b *simBackbone) down(name, why string) {
	b.s.tell("%s loses %s: %s", b.p.of.name, name, why)
	b.p.up[name], b.p.heard[name] = false, 0
	b.disturb(name)
	for _, key := range b.keys {
		if key.name == name {
			b.renew(key, true)
		}
	}
	b.p.broker.cluster.PeerDown(name)
}

// bump records that a link with another broker lost a message, although that broker may be alive.
func (b *simBackbone) bump(name string) {
	b.s.broker(name).bumpy, b.p.of.bumpy = b.s.now, b.s.now
}

// disturb records that this broker has lost contact with the named broker.
func (b *simBackbone) disturb(name string) {
	// If only one of the two brokers was paused, only that broker counts as disturbed. If neither was
	// paused and the named broker has died, only the dead broker counts as disturbed.
	there, here := b.s.stood(name), b.s.stood(b.p.of.name)
	if there || !here {
		b.s.broker(name).disturbed = b.s.now
	}
	if here || (!there && !b.s.died(name)) {
		b.p.of.disturbed = b.s.now
	}
	switch {
	case here || there:
		b.s.paused = b.s.now
	case !b.s.died(name):
		b.s.troubled = b.s.now
	}
}

// Send implements carrier.
func (b *simBackbone) Send(_ backbone.Class, to string, payload []byte) error {
	b.s.beside()
	defer b.s.besides()
	if !b.p.up[to] {
		return backbone.ErrDown
	}
	payload = bytes.Clone(payload)
	from := b.p.of.name
	b.leaves(func() {
		b.gram(b.p, b.s.broker(to), func(p *simProcess) { p.broker.cluster.Datagram(backbone.Beats, from, bytes.Clone(payload)) })
	})
	return nil
}

// Broadcast implements carrier.
func (b *simBackbone) Broadcast(c backbone.Class, payload []byte) error {
	for _, other := range b.s.brokers {
		if b.p.up[other.name] {
			_ = b.Send(c, other.name, payload)
		}
	}
	return nil
}

// leaves runs send now, or after the pause if the process is paused. This method must not block,
// because the caller may hold a mutex, and virtual time stops while a goroutine waits for a mutex.
func (b *simBackbone) leaves(send func()) {
	if b.p.paused {
		b.p.unsent = append(b.p.unsent, send)
		return
	}
	send()
}

// Leave implements carrier.
func (b *simBackbone) Leave(context.Context) error { return nil }

// begin records the slots of the brokers that are known when a process starts.
func (b *simBackbone) begin(c backbone.Config) {
	b.places, b.beat = maps.Clone(c.Slots), c.Beat
	for i, name := range c.Founders {
		if _, there := c.Peers[name]; there {
			b.places[name] = uint8(i)
		}
	}
}

// AddPeer implements lanes.Backbone.
func (b *simBackbone) AddPeer(name string, place uint8, _ string) error {
	b.s.beside()
	defer b.s.besides()
	b.places[name] = place
	return nil
}

// RemovePeer implements lanes.Backbone.
func (b *simBackbone) RemovePeer(name string) {
	_ = b.p.played("forgets "+name, func() error {
		if b.p.up[name] {
			b.down(name, "it was removed")
		}
		b.p.heard[name] = 0
		delete(b.places, name)
		return nil
	})
}

// Close implements carrier.
func (b *simBackbone) Close() error { return nil }
