package amqp10clients

import (
	"net/url"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// maxInFlight bounds a sender's messages without an outcome.
const maxInFlight = 40

// sender publishes the ledger's messages on one connection.
type sender struct {
	*connection
	outlets  []*outlet // The first one is anonymous, so it reaches every route.
	inFlight []*attempt
	again    []*ledger.Message // the messages that need another attempt
}

// outlet is a link on which a sender publishes.
type outlet struct {
	*link
	publisher *ledger.Publisher
	route     *ledger.Route // nil for the anonymous terminus
}

// attempt is one transfer of a message.
type attempt struct {
	*outgoing
	message *ledger.Message
	outlet  *outlet
	isFirst bool
	faults  int // before it
}

func playSender(a *stage.Actor) {
	var again []*ledger.Message
	for a.Working() {
		s := &sender{connection: connect(a), again: again}
		s.work()
		s.leave()
		s.giveUp(func(*attempt) bool { return true })
		again = s.again
	}
}

func (s *sender) work() {
	session := s.begin(wideWindow)
	s.outlets = []*outlet{s.attachOutlet(session, nil)}
	for range 1 + s.IntN(3) {
		if s.Chance(3) {
			session = s.begin(wideWindow)
		}
		s.outlets = append(s.outlets, s.attachOutlet(session, stage.Pick(s.Actor, s.Routes)))
	}
	for !s.over && s.Working() {
		s.sendBurst()
		if s.Misbehaves(40) {
			s.flush()
			return
		}
		if s.Misbehaves(12) {
			s.replaceOutlet(1 + s.IntN(len(s.outlets)-1))
		}
		s.linger(s.Gap(400 * time.Millisecond))
		s.await("room for messages", func() bool { return len(s.inFlight) < maxInFlight })
	}
	s.await("the last outcomes", func() bool { return len(s.inFlight) == 0 })
}

func (s *sender) attachOutlet(session *session, r *ledger.Route) *outlet {
	target := fields{terminusAddress: nil}
	if r != nil {
		target = address(s.addressOf(r))
	}
	return &outlet{link: session.sender(target, nil), publisher: s.Ledger.Publisher(s.Name), route: r}
}

// replaceOutlet detaches a link while its messages are in flight, and attaches another.
func (s *sender) replaceOutlet(i int) {
	old := s.outlets[i]
	s.flush()
	old.detach()
	s.giveUp(func(t *attempt) bool { return t.outlet == old })
	s.outlets[i] = s.attachOutlet(old.session, stage.Pick(s.Actor, s.Routes))
}

func (s *sender) addressOf(r *ledger.Route) string {
	if r.Direct != "" && s.Chance(2) {
		return queueAddress(r.Direct)
	}
	return "/exchanges/amq.topic/" + url.PathEscape(r.Key)
}

func queueAddress(name string) string { return "/queues/" + url.PathEscape(name) }

func (s *sender) sendBurst() {
	for _, m := range s.again {
		// A repeat that never leaves, as during an alarm, must not excuse a second copy.
		s.transfer(s.outlets[0], m, false).onWhole = func() {
			m.SentAgain()
			s.Reach(sentAgain)
		}
	}
	s.again = nil
	for range 1 + s.IntN(10) {
		o := stage.Pick(s.Actor, s.outlets)
		r := o.route
		if r == nil {
			r = stage.Pick(s.Actor, s.Routes)
		}
		m := o.publisher.Send(r, s.BodySize())
		if s.Misbehaves(30) {
			m.Withdrawn()
			s.Reach(abortedTransfer)
			o.send(s.sectionsOf(o, m)...).aborts = true
		} else {
			s.transfer(o, m, true)
		}
	}
}

func (s *sender) sectionsOf(o *outlet, m *ledger.Message) []any {
	sections := []any{composite(wire.SectionHeader, true)} // durable
	if o.route == nil {
		sections = append(sections, section(wire.SectionProperties, fields{propertyTo: s.addressOf(m.Route())}))
	}
	return append(sections, section(wire.SectionData, m.Body()))
}

func (s *sender) transfer(o *outlet, m *ledger.Message, isFirst bool) *attempt {
	t := &attempt{outgoing: o.send(s.sectionsOf(o, m)...), message: m, outlet: o, isFirst: isFirst, faults: s.Faults()}
	t.onOutcome = func() { s.conclude(t) }
	s.inFlight = append(s.inFlight, t)
	return t
}

// conclude tells the ledger an outcome. Only accepted is a promise.
func (s *sender) conclude(t *attempt) {
	s.inFlight = slices.DeleteFunc(s.inFlight, func(other *attempt) bool { return other == t })
	switch {
	case t.outcome == wire.Accepted:
		if s.Faults() > t.faults {
			s.Reach(acceptedUnderAFault)
		}
		t.message.Promised()
		s.Progress()
	case t.wasNacked():
		t.message.Refused()
		s.again = append(s.again, t.message)
	case t.outcome != wire.Released || t.message.Route().Direct != "":
		s.failf("%v has the outcome %#x %s", t.message, t.outcome, t.condition)
	case t.isFirst: // Released says that no queue has the message.
		t.message.Withdrawn()
	}
}

// giveUp ends the attempts whose link has ended.
func (s *sender) giveUp(hasEnded func(*attempt) bool) {
	for _, t := range s.inFlight {
		switch {
		case !hasEnded(t):
		case t.isFirst && !t.whole:
			t.message.Withdrawn()
		default:
			s.again = append(s.again, t.message)
		}
	}
	s.inFlight = slices.DeleteFunc(s.inFlight, hasEnded)
}
