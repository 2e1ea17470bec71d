package stompclients

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// mostInFlight bounds the receipts that a publisher awaits before its next burst.
const mostInFlight = 20

// program is what a client keeps across its connections.
type program struct {
	*stage.Actor
	// The brokers keep the order within each of these, for the present connection.
	plain, transacted *ledger.Publisher

	routes   []*ledger.Route   // to which it sends
	backlog  []*ledger.Message // were not promised, and must be sent again
	promises int
	offsets  map[*ledger.Queue]uint64 // the next offset of each stream
}

// connect lets the program work on one connection.
func (p *program) connect(work func(*program, *session)) {
	s := login(p.Actor)
	if s == nil {
		return
	}
	p.plain = p.Ledger.Publisher(p.Name)
	p.transacted = p.Ledger.Publisher(p.Name)
	work(p, s)
	s.leave()
}

// stays reports whether the program goes on with its connection. It leaves about once in n calls.
func (p *program) stays(s *session, n int) bool { return !s.ended && p.Working() && !p.Misbehaves(n) }

// publish sends bursts with a receipt for each message, and transactions.
func (p *program) publish(s *session) {
	for p.stays(s, 25) {
		before := p.promises
		if p.Chance(3) {
			p.transact(s, nil)
		} else {
			p.sendWithReceipts(s, 1+p.IntN(8))
		}
		s.awaitReceipts(mostInFlight)
		s.serve(p.Gap(500 * time.Millisecond))
		if p.promises > before {
			p.Progress()
		}
	}
}

// sendAndLeave sends to one route, and relies on the receipt of DISCONNECT alone.
func (p *program) sendAndLeave(s *session) {
	s.serve(p.Gap(600 * time.Millisecond))
	p.routes = []*ledger.Route{stage.Pick(p.Actor, p.Routes)}
	// A standalone broker applies such messages to a classic queue before its sync. A message to any other
	// queue would wait for the sync, and so hide a receipt that doesn't.
	isFragile := len(p.Brokers) == 1 && p.Misbehaves(6)
	if isFragile {
		p.routes = slices.DeleteFunc(slices.Clone(p.Routes), func(r *ledger.Route) bool { return r.Direct != "classic" })
	}
	p.sendWithoutReceipts(s, 1+p.IntN(8), sync.OnceFunc(func() {
		if isFragile {
			p.Doubt()
		}
		p.Reach(coveredByDisconnect)
		p.Progress()
	}))
	if isFragile || p.Chance(2) { // The broker submits the messages before it learns that they need a promise.
		s.serve(time.Millisecond, 3*time.Millisecond)
	}
}

func (p *program) sendWithReceipts(s *session, count int) {
	for range count {
		m := p.nextMessage()
		s.ask(func(promised bool) {
			if !promised && !s.ended {
				p.Reach(sendRefused)
			}
			p.decide(m, promised)
		}, p.headOf(m), string(m.Body()))
	}
}

func (p *program) sendWithoutReceipts(s *session, count int, covered func()) {
	for range count {
		m := p.nextMessage()
		s.post(func(promised bool) {
			if promised {
				covered()
			}
			p.decide(m, promised)
		}, p.headOf(m), string(m.Body()))
	}
}

// nextMessage prefers the messages that must be sent again.
func (p *program) nextMessage() *ledger.Message {
	if len(p.backlog) == 0 {
		return p.newMessage(p.plain)
	}
	m := p.backlog[0]
	p.backlog = p.backlog[1:]
	m.SentAgain()
	return m
}

func (p *program) newMessage(sequence *ledger.Publisher) *ledger.Message {
	m := sequence.Send(stage.Pick(p.Actor, p.routes), p.BodySize())
	if p.Chance(5) {
		m.Transient()
	}
	return m
}

func (p *program) decide(m *ledger.Message, promised bool) {
	if promised {
		p.promises++
		m.Promised()
	} else {
		m.Refused()
		p.backlog = append(p.backlog, m)
	}
}

// headOf returns the head of a SEND, with any destination that leads to the message's route.
func (p *program) headOf(m *ledger.Message) string {
	route := m.Route()
	destinations := []string{"/topic/" + route.Key, "/exchange/amq.topic/" + route.Key}
	if route.Direct != "" {
		destinations = append(destinations, "/queue/"+route.Direct, "/amq/queue/"+route.Direct)
	}
	head := fmt.Sprintf("SEND destination:%s persistent:%t", stage.Pick(p.Actor, destinations), !m.IsTransient())
	if p.Chance(4) {
		return head
	}
	return fmt.Sprintf("%s content-length:%d", head, len(m.Body()))
}
