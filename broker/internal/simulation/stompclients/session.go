package stompclients

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// outcome is told once whether the broker has promised a frame's effect. Without a promise, the frame may
// still have taken effect.
type outcome func(promised bool)

// request is a frame that awaits a promise: its own receipt, or one that covers it.
type request struct {
	number  int // rises with the order of the frames
	outcome outcome
}

// session is a connection after its login.
type session struct {
	*link
	version   string
	numbers   int             // the last number that a request, a subscription or a transaction has got
	awaited   map[int]outcome // the frames with receipts, by their numbers
	uncovered []request       // the SENDs and acks without receipts, outside of transactions
	receivers map[string]func(frame)
}

// login returns nil if a fault is in the way.
func login(a *stage.Actor) *session {
	l := dial(a, stage.Pick(a, a.Brokers), a.Chance(3))
	if l == nil {
		return nil
	}
	version := stage.Pick(a, versions)
	l.send(loginHead(version))
	f, answered := l.next(time.Now().Add(patience))
	switch {
	case f.Command == "CONNECTED" && f.Get("version") == version:
		return &session{link: l, version: version, awaited: map[int]outcome{}, receivers: map[string]func(frame){}}
	case answered && !l.isCausedByAFault(f):
		a.Failf("got %v for a login with version %s", f, version)
	}
	l.hangUp()
	return nil
}

func (s *session) newNumber() int {
	s.numbers++
	return s.numbers
}

// ask sends a frame with a receipt.
func (s *session) ask(o outcome, head string, body ...string) {
	n := s.newNumber()
	asked := s.socket.Record.Asks()
	s.awaited[n] = func(promised bool) {
		if promised {
			asked.Answered()
		}
		o(promised)
	}
	s.send(head+" receipt:"+strconv.Itoa(n), body...)
}

// post sends a frame without a receipt. A later call of cover decides its outcome.
func (s *session) post(o outcome, head string, body ...string) {
	s.uncovered = append(s.uncovered, request{s.newNumber(), o})
	s.send(head, body...)
}

// cover sends an ACK, a NACK or a DISCONNECT, whose receipt also promises all earlier messages and acks.
func (s *session) cover(o outcome, head string) {
	before := s.newNumber()
	faults := s.Faults()
	s.ask(func(promised bool) {
		switch {
		case promised && s.Faults() > faults:
			s.Reach(coveredUnderFault)
		case !promised && !s.ended:
			s.Reach(coverRefused)
		}
		s.decideBefore(before, promised)
		o(promised)
	}, head)
}

// decideBefore gives the outcome to the frames without receipts that precede a number.
func (s *session) decideBefore(number int, promised bool) {
	for len(s.uncovered) > 0 && s.uncovered[0].number < number {
		s.uncovered[0].outcome(promised)
		s.uncovered = s.uncovered[1:]
	}
}

// serve handles the broker's frames for a while. It reports whether the connection is still open.
func (s *session) serve(low, high time.Duration) bool {
	s.serveUntil(time.Now().Add(s.Between(low, high)), func() bool { return false })
	return !s.ended
}

func (s *session) serveUntil(deadline time.Time, done func() bool) {
	for !done() {
		f, arrived := s.next(deadline)
		if !arrived {
			return
		}
		s.handle(f)
	}
}

// awaitReceipts waits until at most the given number of receipts are due. It gives the connection up only
// while faults happen, so a receipt that never comes fails the run.
func (s *session) awaitReceipts(most int) {
	done := func() bool { return len(s.awaited) <= most }
	for !s.ended && !done() {
		s.serveUntil(time.Now().Add(patience), done)
		if s.ended || done() {
			return
		}
		s.Tell("misses the receipts %v", slices.Sorted(maps.Keys(s.awaited)))
		if s.Phase() == stage.Stormy {
			s.hangUp()
		}
	}
}

func (s *session) handle(f frame) {
	receive := s.receivers[f.Get("subscription")]
	switch {
	case f.Command == "MESSAGE" && receive != nil:
		receive(f)
	case f.Command == "RECEIPT":
		s.answer(f, true)
	case !s.isCausedByAFault(f):
		s.Failf("got %v", f)
		s.close()
	case f.Get("message") == notStored:
		s.Tell("gets %v", f)
		s.answer(f, false)
	default:
		s.Tell("gets %v", f)
		s.socket.Record.Dropped()
		s.close()
	}
}

func (s *session) answer(f frame, promised bool) {
	n, _ := strconv.Atoi(f.Get("receipt-id"))
	o := s.awaited[n]
	if o == nil {
		s.Failf("got %v, but awaits no such receipt", f)
		return
	}
	delete(s.awaited, n)
	o(promised)
}

// leave ends the connection as programs do: mostly in order. Afterwards every frame has its outcome.
func (s *session) leave() {
	if !s.ended && !s.Misbehaves(5) {
		s.disconnect()
	}
	s.hangUp()
	for _, n := range slices.Sorted(maps.Keys(s.awaited)) {
		s.awaited[n](false)
	}
	s.decideBefore(s.newNumber(), false)
}

func (s *session) disconnect() {
	s.Tell("disconnects")
	s.socket.Record.Leaves()
	s.cover(func(promised bool) {
		if promised {
			s.socket.Record.Closed()
		}
		if promised && len(s.awaited) > 0 {
			s.Failf("got the receipt of DISCONNECT before those of %d earlier frames", len(s.awaited))
		}
	}, "DISCONNECT")
	s.awaitReceipts(0)
}
