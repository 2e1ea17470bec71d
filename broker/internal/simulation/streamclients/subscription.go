package streamclients

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// subscription reads a shared stream. It gives credit and stores its offset now and then.
type subscription struct {
	*conn
	stream   *ledger.Queue
	bookmark *bookmark
	group    *group // nil for a lone reader

	id     uint8
	window uint16 // the credit at the start
	credit uint16
	// checks says that the reader asks for its stored offset now and then, as the Java client does. Without
	// a majority that closes its socket, before it could get a metadata update.
	checks bool

	reader *ledger.Reader // nil while a single active consumer has no turn
	// next is the offset of the next message. It is only a lower bound until "exact" is set.
	next          uint64
	exact         bool
	hasChunk      bool
	unstoredAfter uint64 // the bookmark needs no offset below this one
}

// begin tells the ledger where the reader starts. Call it before the request is written.
func (s *subscription) begin(next uint64, exact bool) {
	s.reader = s.a.Ledger.Reader(s.a.Name, s.stream)
	s.next = next
	s.exact = exact
	s.hasChunk = false
	if exact {
		s.reader.From(next)
	}
}

// run subscribes, and reads until the subscription ends.
func (s *subscription) run(at proto.Offset, properties map[string]string) error {
	s.id = s.newID()
	s.window = stage.Pick(s.a, []uint16{2, 10, 50})
	s.credit = s.window
	if _, err := s.call(proto.OK, proto.Subscribe, s.id, s.stream.Name, at, s.credit, properties); err != nil {
		return err
	}
	stay := stage.Pick(s.a, []int{10, 20, 1000}) // Only a reader that stays sees the end of a long fault.
	s.checks = s.a.Chance(3)
	tick := time.After(0)
	for s.a.Working() {
		f, err := s.await(tick)
		switch {
		case err != nil:
		case f.Key == proto.Deliver:
			err = s.deliver(f)
		case f.Key == proto.ConsumerUpdate && s.group != nil:
			err = s.turn(f)
		case f.Key == proto.MetadataUpdate:
			return s.dropped(f)
		case f.Key == proto.Credit|proto.Response && s.isLateCredit(f):
		case f.Key != 0:
			err = s.unexpected(f)
		case s.a.Misbehaves(stay):
			return errCrashed
		case s.a.Misbehaves(stay):
			return s.unsubscribe()
		default:
			err = s.catchUp()
			tick = time.After(s.a.Between(0, 400*time.Millisecond))
		}
		if err != nil {
			return err
		}
	}
	return s.unsubscribe()
}

// isLateCredit reports whether a refused credit was for a subscription that the broker had ended.
func (s *subscription) isLateCredit(f proto.Frame) bool {
	var code proto.Code
	var id uint8
	return proto.Scan(f.Fields, &code, &id) == nil && code == proto.NoSubscription && id != s.id
}

func (s *subscription) deliver(f proto.Frame) error {
	d, err := s.scanDelivery(f)
	if err != nil {
		return err
	}
	first := d.chunk.First()
	switch {
	case d.subscription != s.id || s.reader == nil:
		return s.violation("got the chunk at offset %d for subscription %d, which doesn't read", first, d.subscription)
	case s.credit == 0:
		return s.violation("got the chunk at offset %d without credit", first)
	case d.chunk.Next() <= s.next, s.exact && first > s.next, (s.hasChunk || !s.exact) && first < s.next:
		return s.violation("got the offsets from %d to %d, want the chunk at offset %d", first, d.chunk.Next()-1, s.next)
	}
	for i, body := range d.bodies {
		if offset := first + uint64(i); offset >= s.next { // The first chunk may begin earlier.
			s.reader.Got(offset, body)
		}
	}
	s.next = d.chunk.Next()
	s.exact = true
	s.hasChunk = true
	s.credit--
	s.a.Progress()
	if s.group != nil {
		s.group.progress()
	}
	if s.credit == 0 && !s.a.Misbehaves(10) {
		return s.giveCredit()
	}
	return nil
}

func (s *subscription) giveCredit() error {
	used := s.window - s.credit
	if used == 0 {
		return nil
	}
	s.credit = s.window
	return s.send(proto.Credit, s.id, used)
}

// catchUp does what the reader has put off.
func (s *subscription) catchUp() error {
	err := s.giveCredit()
	if err == nil && s.a.Chance(2) {
		err = s.store()
	}
	if err == nil && s.checks && s.a.Chance(4) {
		_, err = s.bookmark.query(s.conn)
	}
	return err
}

func (s *subscription) store() error {
	if !s.hasChunk || s.next <= s.unstoredAfter {
		return nil
	}
	s.unstoredAfter = s.next
	return s.bookmark.store(s.conn, s.next-1)
}

// turn answers a ConsumerUpdate. A consumer continues after the stored offset, and stores its own before it stops.
func (s *subscription) turn(f proto.Frame) error {
	var correlation uint32
	var id, active uint8
	if proto.Scan(f.Fields, &correlation, &id, &active) != nil || id != s.id || (active == 1) == (s.reader != nil) {
		return s.unexpected(f)
	}
	s.a.Tell("gets a consumer update, active: %d", active)
	if active == 0 {
		s.a.Reach(handedOver)
		s.group.stop(s)
		s.reader = nil
		if err := s.store(); err != nil {
			return err
		}
		return s.send(proto.ConsumerUpdate|proto.Response, correlation, proto.OK, proto.Offset{})
	}
	next, err := s.bookmark.query(s.conn)
	if err != nil {
		return err
	}
	s.group.start(s)
	s.begin(next, true)
	return s.send(proto.ConsumerUpdate|proto.Response, correlation, proto.OK, streamtest.At(next))
}

// dropped handles a metadata update. The client still stores its offset, and the JavaScript client unsubscribes.
func (s *subscription) dropped(f proto.Frame) error {
	if err := s.checkUpdate(f, s.stream.Name); err != nil {
		return err
	}
	if s.a.Faults() == 0 {
		return s.unexpected(f)
	}
	if s.a.Chance(2) {
		return s.unsubscribe()
	}
	return s.store()
}

// unsubscribe stores the last offset afterwards, as the Java client does.
func (s *subscription) unsubscribe() error {
	if s.group != nil {
		s.group.stop(s)
	}
	if _, err := s.call(proto.OK, proto.Unsubscribe, s.id); err != nil {
		return err
	}
	s.early = nil
	return s.store()
}
