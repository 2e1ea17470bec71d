package broker

import (
	"bytes"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
)

// simLinkKey identifies a link by its peer and its traffic class.
type simLinkKey struct {
	class backbone.Class
	name  string
}

// simOut is the sending end of a link.
type simOut struct {
	to                      *simBroker
	life, written, received uint64
	used, held, down, open  bool
	progress                time.Duration
	arrives                 time.Duration // arrival time of the previous frame
	fullUntil               time.Duration
	// For the Transfer class, the field consumed counts the written messages for which the receiver has
	// returned credit, and the field queued counts the messages that are not written yet. The field
	// refused is set if a send found no room.
	consumed, queued uint64
	refused          bool
}

// simIn is the receiving end.
type simIn struct {
	epoch, life, next uint64
	broken            bool
	consumed          uint64
}

// renew ends a link's current life (one sequence of numbered frames) and begins the next.
func (b *simBackbone) renew(key simLinkKey, down bool) {
	l := b.out[key]
	tell := l.used
	l.life++
	l.written, l.received, l.used, l.open, l.down, l.progress = 0, 0, false, false, down, b.s.now
	l.consumed, l.queued = 0, 0
	l.held = l.held || (tell && key.class == backbone.Gateway)
	if !down {
		b.frame(key, l, l.life, 0, nil)
	}
	if tell {
		b.s.tell("%s: link %v to %s is broken", b.p.of.name, key.class, key.name)
		b.bump(key.name)
		b.p.broker.cluster.LaneBroken(key.class, key.name)
	}
}

// tend sends a probe if frames were sent but have not arrived.
func (b *simBackbone) tend(key simLinkKey, l *simOut) {
	b.credited(key, l, l.consumed)
	owed := key.class == backbone.Transfer && l.consumed < l.written
	if l.down || (l.received >= l.written && l.open && !owed) {
		return
	}
	s := b.s
	if s.now-l.progress > simLost && (l.received < l.written || !l.open) {
		b.renew(key, false)
		return
	}
	if s.now-l.progress < 60*time.Millisecond {
		return
	}
	if !l.open {
		b.frame(key, l, l.life, 0, nil)
		return
	}
	life, written, epoch := l.life, l.written, b.p.epoch
	at := max(l.arrives-s.now, 0)
	s.after(at, func() { // The probe follows the data.
		b.gram(b.p, l.to, func(to *simProcess) {
			in := to.backbone.in[simLinkKey{key.class, b.p.of.name}]
			switch {
			case in.epoch != epoch || in.life < life || (in.life == life && (in.broken || written >= in.next)):
				if in.epoch == epoch && in.life == life {
					in.broken = true
				}
				to.backbone.gap(key.class, b.p, life)
			case in.life == life:
				to.backbone.ack(key.class, b.p, life, in.next-1)
			}
		})
	})
}

// frame sends the message with the given number in a link's life. A frame with number 0 begins
// that life.
func (b *simBackbone) frame(key simLinkKey, l *simOut, life, number uint64, payload []byte) {
	s := b.s
	p, to := b.p, l.to
	l.arrives = max(l.arrives+1, s.now+b.delay())
	lost := b.cut[[2]string{p.of.name, to.name}]
	if number > 0 && !s.calm && s.chance(s.plan.lose) {
		s.tell("a frame from %s to %s is lost", p.of.name, to.name)
		s.counts.lost++
		lost = true
	}
	if lost {
		return
	}
	arrive := l.arrives
	s.after(arrive-s.now, func() {
		if q := to.process; q != nil && !b.cut[[2]string{p.of.name, to.name}] {
			q.handle(func() { q.backbone.arrives(p, key.class, life, number, payload) })
		}
	})
}

// arrives handles an incoming frame.
func (b *simBackbone) arrives(from *simProcess, class backbone.Class, life, number uint64, payload []byte) {
	l := b.in[simLinkKey{class, from.of.name}]
	if number == 0 {
		if l.epoch > from.epoch || (l.epoch == from.epoch && life < l.life) {
			return
		}
		reset := false
		if l.epoch != from.epoch || l.life != life {
			reset = l.life != 0
			*l = simIn{epoch: from.epoch, life: life, next: 1}
		}
		b.ack(class, from, life, l.next-1)
		if reset {
			b.s.tell("%s: link %v from %s is reset", b.p.of.name, class, from.of.name)
			b.bump(from.of.name)
			b.p.broker.cluster.LaneReset(class, from.of.name)
		}
		return
	}
	switch {
	case l.epoch != from.epoch || l.life < life:
		b.gap(class, from, life)
		return
	case l.life > life || l.broken:
		return
	case l.next != number:
		l.broken = true
		b.gap(class, from, life)
		return
	}
	l.next++
	b.ack(class, from, life, number)
	b.p.broker.cluster.Message(class, from.of.name, payload)
}

// ack tells the sender how much has arrived.
func (b *simBackbone) ack(class backbone.Class, to *simProcess, life, number uint64) {
	key := simLinkKey{class, b.p.of.name}
	consumed := b.in[simLinkKey{class, to.of.name}].consumed
	b.gram(b.p, to.of, func(p *simProcess) {
		if l := p.backbone.out[key]; p == to && l.life == life && !l.down {
			if number > l.received || !l.open {
				l.received, l.progress, l.open = max(number, l.received), b.s.now, true
			}
			p.backbone.credited(key, l, consumed)
		}
	})
}

// gap tells the sender that a frame is missing, which ends the link's current life.
func (b *simBackbone) gap(class backbone.Class, to *simProcess, life uint64) {
	key := simLinkKey{class, b.p.of.name}
	b.gram(b.p, to.of, func(p *simProcess) {
		if l := p.backbone.out[key]; p == to && l.life == life && !l.down && l.open {
			p.backbone.renew(key, false)
		}
	})
}

// SendLane implements carrier.
func (b *simBackbone) SendLane(c backbone.Class, to []string, payload ...[]byte) error {
	b.s.beside()
	defer b.s.besides()
	joined := b.p.of.asReleased(c, bytes.Join(payload, nil))
	var failed backbone.SendError
	if b.p.dead {
		to = nil
		failed.Refusals = append(failed.Refusals, backbone.Refusal{Err: backbone.ErrDown})
	}
	for _, name := range to {
		key := simLinkKey{c, name}
		if err := b.admit(key); err != nil {
			failed.Refusals = append(failed.Refusals, backbone.Refusal{To: name, Err: err})
			continue
		}
		l := b.out[key]
		if c == backbone.Transfer {
			b.post(key, l, bytes.Clone(joined))
			continue
		}
		if l.received == l.written {
			l.progress = b.s.now
		}
		l.used = true
		l.written++
		life, number, message := l.life, l.written, bytes.Clone(joined)
		b.leaves(func() { b.frame(key, l, life, number, message) })
	}
	if len(failed.Refusals) > 0 {
		return &failed
	}
	return nil
}

// post sends a message of the Transfer class before the simulation's next event.
func (b *simBackbone) post(key simLinkKey, l *simOut, payload []byte) {
	life := l.life
	l.queued++
	b.s.posted.post(fmt.Sprint(b.p.of.name, payload[:min(10, len(payload))]), func() {
		if b.p.dead || l.down || l.life != life {
			return
		}
		if l.received == l.written {
			l.progress = b.s.now
		}
		l.queued--
		l.used = true
		l.written++
		number := l.written
		b.leaves(func() { b.frame(key, l, life, number, payload) })
	})
}

// simWindow is how many messages of a transfer may be in flight.
const simWindow = 3

func (b *simBackbone) admit(key simLinkKey) error {
	s, l := b.s, b.out[key]
	switch {
	case l.down:
		return backbone.ErrDown
	case l.held:
		return backbone.ErrHeld
	case !l.open, key.class == backbone.Transfer && l.written+l.queued-l.consumed >= simWindow:
		l.refused = true
		return backbone.ErrFull
	}
	if !s.calm && key.class != backbone.Transfer && s.now >= l.fullUntil && s.chance(s.plan.full) {
		s.counts.full++
		l.fullUntil = s.now + s.between(0, 100*time.Millisecond)
		s.tell("link from %s to %s is full", b.p.of.name, l.to.name)
		b.bump(l.to.name)
		s.after(l.fullUntil-s.now, func() { b.p.handle(func() { b.credited(key, l, 0) }) })
	}
	if s.now < l.fullUntil && !s.calm {
		l.refused = true
		return backbone.ErrFull
	}
	return nil
}

// Consumed implements carrier. For classes other than Transfer, flow control is simulated only by
// refused sends.
func (b *simBackbone) Consumed(c backbone.Class, from string, _ int) {
	if c != backbone.Transfer {
		return
	}
	b.s.beside()
	defer b.s.besides()
	b.s.posted.post(b.p.of.name+from, func() {
		if sender := b.s.broker(from).process; sender != nil && !b.p.dead {
			l := b.in[simLinkKey{c, from}]
			l.consumed++
			if l.epoch == sender.epoch {
				b.ack(c, sender, l.life, l.next-1)
			}
		}
	})
}

// Heard implements carrier.
func (b *simBackbone) Heard(from string) time.Time {
	if !b.p.up[from] {
		return time.Time{}
	}
	return simStart.Add(b.p.last[from])
}

// DeadLane implements carrier. In the simulation all links to a peer die together.
func (b *simBackbone) CarriesLarge(backbone.Class, string) bool { return false }

func (b *simBackbone) HasLeft(string) bool                    { return false }
func (b *simBackbone) IsQuiet(string) bool                    { return false }
func (b *simBackbone) IsSwitching(string) bool                { return false }
func (b *simBackbone) DeadLane(string) (backbone.Class, bool) { return 0, false }
func (b *simBackbone) Detour(string) string                   { return "" }

// credited handles credit from the receiver.
func (b *simBackbone) credited(key simLinkKey, l *simOut, consumed uint64) {
	l.consumed = max(l.consumed, min(consumed, l.written))
	room := key.class != backbone.Transfer || l.written+l.queued-l.consumed < simWindow
	if l.refused && l.open && room && b.s.now >= l.fullUntil {
		l.refused = false
		b.p.broker.cluster.LaneWritable(key.class, key.name)
	}
}

// Reopen implements carrier.
func (b *simBackbone) Reopen(c backbone.Class, to string) { b.out[simLinkKey{c, to}].held = false }

// Writable implements carrier.
func (b *simBackbone) Writable(c backbone.Class, to string, _ int) bool {
	b.s.beside()
	defer b.s.besides()
	return !b.p.dead && b.admit(simLinkKey{c, to}) == nil
}
