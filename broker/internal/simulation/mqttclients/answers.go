package mqttclients

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// answer is a PUBACK or a PUBREC.
type answer struct {
	kind, id string
	delivery ledger.Delivery
	due      time.Time
	isStale  bool // an earlier connection has brought the message
}

// answers decides when a session acknowledges its messages: mostly at once, but also late, out of order,
// and on the next connection, as mqtt.js does.
type answers struct {
	*stage.Actor
	late   []answer
	faults int // the faults until the last call of sendDue

	// open has the ids that fill the present connection's window. It lacks those in crossed, because a
	// stale answer may have passed the repeated message on its way.
	open, crossed map[string]bool
}

// connected sometimes forgets the late answers, as a program does that has restarted.
func (s *answers) connected() {
	s.open = map[string]bool{}
	s.crossed = map[string]bool{}
	if s.Chance(3) {
		s.late = nil
	}
	for i := range s.late {
		s.late[i].isStale = true
		s.late[i].due = time.Now().Add(s.Between(0, 100*time.Millisecond))
	}
}

func (s *answers) add(l *link, a answer) {
	if !s.crossed[a.id] {
		s.open[a.id] = true
	}
	switch {
	case a.kind == "PUBREC" && s.Misbehaves(2):
		a.due = time.Now().Add(s.Between(0, 4*time.Second))
	case s.Misbehaves(10):
		a.due = time.Now().Add(s.Between(0, 500*time.Millisecond))
	default:
		s.send(l, a)
		return
	}
	s.late = append(s.late, a)
}

// sendDue sends all late answers soon after a fault. A queue without a leader delivers nothing, so only
// these answers can meet a failover. Each PUBREC makes the broker save the PUBCOMPs before it.
func (s *answers) sendDue(l *link) {
	if s.faults != s.Faults() {
		s.faults = s.Faults()
		for i := range s.late {
			s.late[i].due = time.Now().Add(s.Between(0, 150*time.Millisecond))
		}
	}
	isDue := func(a answer) bool { return !time.Now().Before(a.due) }
	for i := slices.IndexFunc(s.late, isDue); i >= 0; i = slices.IndexFunc(s.late, isDue) {
		s.send(l, s.late[i])
		s.late = slices.Delete(s.late, i, i+1)
	}
}

func (s *answers) send(l *link, a answer) {
	if a.isStale {
		s.Reach(answeredLater)
		s.crossed[a.id] = true
	}
	s.Tell("answers %v with %s for the id %s", a.delivery.Message(), a.kind, a.id)
	if a.kind == "PUBACK" {
		a.delivery.Acked()
		s.finish(a.id)
	}
	l.send(packet{a.kind, "id=" + a.id})
}

// finish frees a place in the window.
func (s *answers) finish(id string) { delete(s.open, id) }

func (s *answers) unfinished() int { return len(s.open) }
