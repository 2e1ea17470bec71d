package mqttserver

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// step says what a flight waits for. The numbers from awaitsRec on are saved, so never change them.
type step uint8

const (
	awaitsAck  step = iota // PUBACK
	awaitsRec              // PUBREC
	awaitsComp             // PUBCOMP
	// awaitsCopy follows PUBCOMP if the message may still be in its queue. The flight has no id any more.
	awaitsCopy
)

const (
	// An orphan is a flight from an earlier connection whose message has not come again. The message may be
	// settled, expired or purged. It counts as gone once a new message comes, orphanTime after CONNECT.
	orphanTime = time.Minute
	// maxOrphans bounds the orphans of a client that keeps reconnecting. It is twice the largest window.
	maxOrphans = 2000
)

// flight is a message of QoS 1 or 2 that the client has not finished with.
type flight struct {
	uid       uint64
	sources   []source // the deliveries to settle
	id        uint16
	step      step
	isActive  bool // it counts towards the window
	isSaved   bool
	isWritten bool
	isOrphan  bool
}

// flights is the part of a sender that follows the client's acknowledgements.
type flights struct {
	list      []*flight // oldest first
	active    int
	lastSpare uint16    // see freeID
	resumed   time.Time // zero unless there may be orphans
	chores    chores
}

// chores is the work that a sender leaves to the connection's reader, which owns the channels.
type chores struct {
	settlements []settlement
	mustSave    bool
	unsaved     []*flight // their PUBLISH waits for the save
	received    []*flight // their PUBREL waits for the save and for their settlements
}

type settlement struct {
	source
	to messaging.Outcome
}

func (c *chores) settle() {
	for _, s := range c.settlements {
		if s.ch.IsOpen() {
			_ = s.ch.Settle(s.tag, false, s.to) // After a pause of this broker, the message may be back in its queue.
		}
	}
}

// find returns the flight with a packet id, or nil.
func (f *flights) find(id uint16) *flight {
	if i := slices.IndexFunc(f.list, func(f *flight) bool { return f.id == id }); i >= 0 {
		return f.list[i]
	}
	return nil
}

// end takes a flight out of the window, and out of the list unless it awaits a copy.
func (f *flights) end(done *flight) {
	if done.isActive {
		f.active--
	}
	done.isActive, done.id = false, 0
	if done.step != awaitsCopy {
		f.list = slices.DeleteFunc(f.list, func(f *flight) bool { return f == done })
	}
}

// settleSoon asks the reader to settle a delivery. REQUIRES: mu held; so do the methods up to noteReceived.
func (s *sender) settleSoon(from source, to messaging.Outcome) {
	c := &s.mu.chores
	if from.ch != nil {
		if c.settlements = append(c.settlements, settlement{from, to}); len(c.settlements) == 1 {
			s.conn.Socket.Interrupt()
		}
	}
}

func (s *sender) newFlight(o *outgoing) *flight {
	f := &flight{id: s.mu.freeID(o.wantedID()), isActive: true, isSaved: o.qos == 1 || !s.conn.lasting}
	if o.qos == 2 {
		f.step, f.uid = awaitsRec, o.uid
	}
	if o.from.ch != nil {
		f.sources = []source{o.from}
	}
	s.mu.list = append(s.mu.list, f)
	s.mu.active++
	c := &s.mu.chores
	if !f.isSaved {
		c.mustSave, c.unsaved = true, append(c.unsaved, f)
		s.conn.Socket.Interrupt()
	}
	return f
}

// isOnce reports whether a message comes from the session's own queue, and can be told from its copies.
func (o *outgoing) isOnce() bool {
	return o.uid != 0 && o.from.ch != nil && o.from.ch.qos != 0 && o.from.ch.share.Load() == nil
}

// dropCopies drops the waiting copies of a message that the client has finished with. A queue delivers a
// message to the same connection again if it had counted this broker as lost.
func (s *sender) dropCopies(uid uint64) {
	kept := slices.DeleteFunc(s.mu.waiting[s.mu.admitted:], func(o outgoing) bool {
		isCopy := o.uid == uid && o.isOnce()
		if isCopy {
			s.mu.bytes -= o.size
			s.settleSoon(o.from, messaging.Acked)
		}
		return isCopy
	})
	s.mu.waiting = s.mu.waiting[:s.mu.admitted+len(kept)]
}

// rejoin reports whether a message from the session's queue has a flight already, and continues that flight.
func (s *sender) rejoin(o *outgoing) bool {
	if !o.isOnce() {
		return false
	}
	i := slices.IndexFunc(s.mu.list, func(f *flight) bool { return f.uid == o.uid })
	if i < 0 {
		return false
	}
	switch f := s.mu.list[i]; {
	case f.step != awaitsRec: // The client has the message. The flight stays an orphan, in case this ack is lost too.
		s.settleSoon(o.from, messaging.Acked)
		o.message = nil
	case f.isOrphan:
		f.sources, f.isOrphan, f.isActive, s.mu.active = []source{o.from}, false, true, s.mu.active+1
		f.isWritten = false // Some clients repeat PUBREC by themselves, and PUBREL must not overtake this PUBLISH.
		o.flight, o.qos, o.dup = f, 2, true
	default:
		f.sources, o.message = append(f.sources, o.from), nil
	}
	return true
}

// endOrphans is called for a message that was never delivered before. All older ones have come by then.
func (s *sender) endOrphans() {
	if s.mu.resumed.IsZero() || time.Since(s.mu.resumed) < orphanTime || len(s.mu.waiting) > 0 {
		return
	}
	s.mu.resumed = time.Time{}
	s.mu.list = slices.DeleteFunc(s.mu.list, func(f *flight) bool { return f.step == awaitsCopy })
	for _, f := range s.mu.list {
		if f.isOrphan && f.step == awaitsRec { // The client may hold the message, and wait for PUBREL.
			s.noteReceived(f)
			s.conn.Socket.Interrupt()
		}
		f.isOrphan = false
	}
}

// noteReceived makes a flight's PUBREL due.
func (s *sender) noteReceived(f *flight) {
	c := &s.mu.chores
	c.mustSave = c.mustSave || s.conn.lasting && f.step == awaitsRec
	f.step, c.received = awaitsComp, append(c.received, f)
}

// acknowledge handles PUBACK, PUBREC and PUBCOMP. It ignores a packet that fits no flight.
func (s *sender) acknowledge(k mqtt.Kind, id uint16, r mqtt.Reason) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, refused := s.mu.find(id), r >= mqtt.Unspecified
	switch {
	case f == nil && k == mqtt.KindPubRec && !refused:
		s.conn.sendAck(mqtt.KindPubRel, id, mqtt.UnknownID)
	case f == nil || !f.isWritten:
	case k == mqtt.KindPubAck && f.step == awaitsAck, k == mqtt.KindPubRec && f.step == awaitsRec && refused:
		to := messaging.Acked
		if refused {
			to = messaging.Rejected
		}
		for _, from := range f.sources {
			s.mu.chores.settlements = append(s.mu.chores.settlements, settlement{from, to})
		}
		s.mu.end(f)
	case k == mqtt.KindPubRec && f.step != awaitsAck:
		s.noteReceived(f)
	case k == mqtt.KindPubComp && f.step == awaitsComp && len(f.sources) == 0:
		if f.isOrphan && f.uid != 0 {
			f.step = awaitsCopy
		} else if f.uid != 0 && s.conn.lasting {
			s.dropCopies(f.uid)
		}
		s.mu.end(f)
	}
	s.pump()
}

func (s *sender) takeChores() (c chores) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, s.mu.chores = s.mu.chores, chores{}
	return c
}

func (s *sender) takeSettlements() (c chores) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.settlements, s.mu.chores.settlements = s.mu.chores.settlements, nil
	return c
}

// finish does the chores that have waited for the save. Only the reader calls it.
func (s *sender) finish(c chores) error {
	if len(c.unsaved)+len(c.received) == 0 {
		return nil
	}
	s.mu.Lock()
	for _, f := range c.unsaved {
		f.isSaved = true
	}
	c.settlements = nil
	for _, f := range c.received {
		for _, from := range f.sources {
			c.settlements = append(c.settlements, settlement{from, messaging.Acked})
		}
		f.sources = nil
	}
	s.pump()
	s.mu.Unlock()
	c.settle()
	if len(c.settlements) > 0 && !s.conn.AwaitStored() {
		return mqtt.Errorf(mqtt.Unavailable, "a queue has not stored an acknowledgement of QoS 2")
	}
	for _, f := range c.received {
		if f.id != 0 { // Only the reader changes the id.
			s.conn.sendAck(mqtt.KindPubRel, f.id, mqtt.Success)
		}
	}
	return nil
}

// appendFlights encodes the unfinished exchanges of QoS 2, in both directions.
func (c *connection) appendFlights(dst []byte) []byte {
	numbers := func(all ...uint64) {
		for _, n := range all {
			dst = binary.AppendUvarint(dst, n)
		}
	}
	c.inbound.settled = c.noteStored()
	numbers(c.inbound.producer, c.inbound.last, uint64(len(c.inbound.sequences)))
	for _, id := range slices.Sorted(maps.Keys(c.inbound.sequences)) {
		numbers(uint64(id), c.inbound.sequences[id])
	}
	c.sender.mu.Lock()
	defer c.sender.mu.Unlock()
	for _, f := range c.sender.mu.list {
		if f.step != awaitsAck {
			numbers(uint64(f.id), f.uid, uint64(f.step))
		}
	}
	return dst
}

// parseFlights continues the exchanges that appendFlights has saved.
func (c *connection) parseFlights(b []byte) {
	if len(b) == 0 {
		return
	}
	r, s := varint.NewReader(b), &c.sender
	c.inbound.producer, c.inbound.last = r.Uvarint(), r.Uvarint()
	for range r.Count(2) {
		base.Put(&c.inbound.sequences, uint16(r.Uvarint()), r.Uvarint())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for r.Len() > 0 && !r.Failed() {
		s.mu.list = append(s.mu.list, &flight{id: uint16(r.Uvarint()), uid: r.Uvarint(), step: step(r.Uvarint()), isSaved: true, isWritten: true, isOrphan: true})
	}
	// The oldest orphans go first, and those that the client has finished with before all others.
	for _, takesAny := range [...]bool{false, true} {
		excess := len(s.mu.list) - maxOrphans
		s.mu.list = slices.DeleteFunc(s.mu.list, func(f *flight) bool {
			isExcess := excess > 0 && (f.step == awaitsCopy || takesAny)
			if isExcess {
				excess--
			}
			return isExcess
		})
	}
	for _, f := range s.mu.list {
		if f.step == awaitsComp || f.uid == 0 { // No queue holds a retained message, so it never comes again.
			s.noteReceived(f)
		}
	}
	s.mu.resumed = time.Now()
}
