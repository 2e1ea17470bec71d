package mqttserver

import (
	"context"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// A flight is a message of QoS 1 or 2 whose acknowledgements are not complete. The window is the number of flights
// that a client accepts at a time.
//
// A queue may deliver a flight's message again. Such a redelivery is called a copy. The sender recognizes it by its
// uid, the random id of a message of QoS 2.
//
// An orphan is a flight that expects a copy. That has two causes. The flight may come from an earlier connection,
// whose unacked messages the queue delivers again. Or the broker has acked the message in its queue, but the ack may
// have had no effect, for example because the queue was relocated meanwhile.
//
// The sender can neither settle a delivery nor save the session. It leaves both as "chores" to the reader, the
// goroutine that reads the client's packets. In each connection.commit, the reader takes the chores, settles, saves,
// and calls sender.finish. A message of QoS 2 in a persistent session needs two such commits:
//
//  1. newFlight gives the message a packet id. The PUBLISH waits, so that a later connection can use the same id.
//  2. The reader saves the flight, and finish lets the PUBLISH go.
//  3. PUBREC arrives, and noteReceived moves the flight to awaitsComp.
//  4. The reader saves the flight again. finish acks the message in its queue, and then sends PUBREL.
//  5. PUBCOMP arrives, and complete ends the flight.
//
// A flight of QoS 1 needs no save. Its PUBACK ends it, and leaves the ack in the queue as a chore (settleAndEnd).

// step says what a flight waits for. The numbers from awaitsRec on are saved, so never change them.
//
//	QoS 1   awaitsAck -PUBACK-> end
//	QoS 2   awaitsRec -PUBREC-> awaitsComp -PUBCOMP-> end, or awaitsCopy for an orphan
type step uint8

const (
	awaitsAck  step = iota // PUBACK
	awaitsRec              // PUBREC
	awaitsComp             // PUBCOMP
	// awaitsCopy follows an orphan's PUBCOMP. The flight has no packet id any more, and stays only so that the sender
	// can drop the copy.
	awaitsCopy
)

const (
	// orphanTime is how long orphans wait for their copies: see endOrphans. A copy never comes if the message was
	// settled, has expired or was purged.
	orphanTime = time.Minute
	// maxOrphans bounds the orphans of a client that keeps reconnecting. It is twice the largest window.
	maxOrphans = 2000
)

// flight is a message of QoS 1 or 2 that the client has not finished with.
type flight struct {
	uid       uint64   // of a message of QoS 2; 0 for a retained one
	sources   []source // the deliveries to settle
	id        uint16
	step      step
	isActive  bool // it counts towards the window
	isSaved   bool // the session in the topology has the flight, or need not have it
	isWritten bool // the client may have its PUBLISH
	isOrphan  bool // the queue may deliver its message again
}

// flights is the part of a sender that follows the client's acknowledgements.
type flights struct {
	list      []*flight // oldest first
	active    int       // how many of them count towards the window
	lastSpare uint16    // the last packet id that freeID chose outside the queues' ranges of ids: see packet_id.go
	orphaned  time.Time // when the wait for the orphans' copies began; zero unless there may be orphans
	chores    chores
}

// chores is the work that a sender leaves to the connection's reader, which owns the channels.
type chores struct {
	settlements []settlement
	mustSave    bool      // the reader must save the session's flights in the topology
	unsaved     []*flight // their PUBLISH waits for the save
	received    []*flight // their PUBREL waits for the save and for their settlements
}

type settlement struct {
	source
	to  messaging.Outcome
	why *traces.Step // tells traces why the broker settles by itself; nil if the client has answered
}

func (c *chores) settle() {
	for _, s := range c.settlements {
		s.ch.Await() // Wait for the channel's running work: the consumer timeout may be requeuing its messages.
		if s.why != nil {
			s.ch.TraceEnd(s.tag, s.why)
		}
		if s.ch.IsOpen() {
			// Ignore an error: after a pause of this broker, the message may be back in its queue.
			_ = s.ch.Settle(s.tag, false, s.to)
		}
	}
}

// find returns the flight with a packet id, or nil.
func (f *flights) find(id uint16) *flight {
	if i := slices.IndexFunc(f.list, func(one *flight) bool { return one.id == id }); i >= 0 {
		return f.list[i]
	}
	return nil
}

// end takes a flight out of the window, and out of the list unless it awaits a copy.
func (f *flights) end(done *flight) {
	if done.isActive {
		f.active--
	}
	done.isActive = false
	done.id = 0
	if done.step != awaitsCopy {
		f.list = slices.DeleteFunc(f.list, func(one *flight) bool { return one == done })
	}
}

// settleSoon asks the reader to settle a delivery without an answer from the client. The argument "why" gives the
// cause, for traces. The delivery is rejected if that cause has the reason WasRejected, and otherwise acked.
// Socket.Interrupt wakes the reader for its chores. REQUIRES: mu held, here and in all methods down to noteReceived.
func (s *sender) settleSoon(from source, why *traces.Step) {
	if from.ch == nil { // The message comes from none of the session's queues.
		return
	}
	to := messaging.Acked
	if why.Reason == traces.WasRejected {
		to = messaging.Rejected
	}
	c := &s.mu.chores
	c.settlements = append(c.settlements, settlement{from, to, why})
	if len(c.settlements) == 1 { // The reader takes all of them at once.
		s.conn.Socket.Interrupt()
	}
}

// newFlight begins the flight of a message of QoS 1 or 2.
func (s *sender) newFlight(o *outgoing) *flight {
	f := &flight{id: s.mu.freeID(o.wantedID()), step: awaitsAck, isActive: true}
	if o.qos == 2 {
		f.step = awaitsRec
		f.uid = o.uid
	}
	if o.from.ch != nil {
		f.sources = []source{o.from}
	}
	s.mu.list = append(s.mu.list, f)
	s.mu.active++
	// Only a flight of QoS 2 in a persistent session needs a save. Any other counts as saved from the start.
	f.isSaved = o.qos == 1 || !s.conn.persistent
	if !f.isSaved {
		s.mu.chores.mustSave = true
		s.mu.chores.unsaved = append(s.mu.chores.unsaved, f)
		s.conn.Socket.Interrupt()
	}
	return f
}

// isRecognizable reports whether the sender can recognize a redelivery of the message: it has a uid, and comes from
// the session's own queue for QoS 1 and 2.
func (o *outgoing) isRecognizable() bool {
	return o.uid != 0 && o.from.ch != nil && o.from.ch.isOwnReliableQueue()
}

// dropCopies drops the waiting copies of a message that the client has finished with. A queue delivers a
// message to the same connection again if it had counted this broker as lost.
func (s *sender) dropCopies(uid uint64) {
	// The first s.mu.admitted waiting messages have entered the window, and rejoin has handled any copy among them
	// at that point. So look only at the rest.
	kept := slices.DeleteFunc(s.mu.waiting[s.mu.admitted:], func(o outgoing) bool {
		isCopy := o.message != nil && o.uid == uid && o.isRecognizable()
		if isCopy {
			s.uncount(&o)
			s.settleSoon(o.from, withheldCopy)
		}
		return isCopy
	})
	s.mu.waiting = s.mu.waiting[:s.mu.admitted+len(kept)]
}

// earlierFlightOf returns the flight that an earlier delivery of the same message has begun, or nil.
func (s *sender) earlierFlightOf(o *outgoing) *flight {
	if !o.isRecognizable() {
		return nil
	}
	if i := slices.IndexFunc(s.mu.list, func(f *flight) bool { return f.uid == o.uid }); i >= 0 {
		return s.mu.list[i]
	}
	return nil
}

// rejoin continues a flight with a copy of its message. With a new flight, the client would get the message twice.
//
//	the flight is           because                                  the copy is
//	past awaitsRec          the client has the message               acked in its queue, and not sent
//	an orphan in awaitsRec  an earlier connection may have sent it   sent as a duplicate, with the same id
//	any other in awaitsRec  this connection is sending it already    not sent; the client's answer settles both
//
// Setting o.message to nil keeps the copy from being sent.
func (s *sender) rejoin(o *outgoing, f *flight) {
	switch {
	case f.step != awaitsRec: // An orphan stays an orphan, in case this ack is lost too.
		s.settleSoon(o.from, withheldCopy)
		o.message = nil
	case f.isOrphan:
		f.sources = []source{o.from}
		f.isOrphan = false
		f.isWritten = false // Some clients repeat PUBREC by themselves, and PUBREL must not overtake this PUBLISH.
		f.isActive = true
		s.mu.active++
		o.flight = f
		o.qos = 2
		o.dup = true
	default:
		f.sources = append(f.sources, o.from)
		o.message = nil
	}
}

// endOrphans stops waiting for the orphans' messages, once orphanTime has passed. The sender calls it when its queue
// delivers a message for the first time; h describes that delivery. A queue sends its redeliveries before such a
// message, so no copy can follow. The exception is a relocated queue whose former group may still pass older
// messages on, which IsStillArriving reports.
//
// An orphan in awaitsCopy then leaves the list. One in awaitsRec can't repeat its PUBLISH, so it goes on as if its
// PUBREC had come. One in awaitsComp becomes an ordinary flight.
func (s *sender) endOrphans(h messaging.Handout) {
	// While messages wait in the sender, one of them may be an orphan's copy.
	if s.mu.orphaned.IsZero() || time.Since(s.mu.orphaned) < orphanTime || len(s.mu.waiting) > 0 {
		return
	}
	if s.conn.IsStillArriving(h) {
		s.mu.orphaned = time.Now()
		return
	}
	s.mu.orphaned = time.Time{}
	s.mu.list = slices.DeleteFunc(s.mu.list, func(f *flight) bool { return f.step == awaitsCopy })
	for _, f := range s.mu.list {
		if f.isOrphan && f.step == awaitsRec { // The client may hold the message, and wait for PUBREL.
			s.noteReceived(f)
			s.conn.Socket.Interrupt()
		}
		f.isOrphan = false
	}
}

// noteReceived records that the client has a flight's message, and asks the reader to send PUBREL (see finish).
func (s *sender) noteReceived(f *flight) {
	if s.conn.persistent && f.step == awaitsRec {
		s.mu.chores.mustSave = true
	}
	f.step = awaitsComp
	s.mu.chores.received = append(s.mu.chores.received, f)
}

// acknowledge handles PUBACK, PUBREC and PUBCOMP. Only the reader calls it.
func (s *sender) acknowledge(k mqtt.Kind, id uint16, r mqtt.Reason) {
	s.mu.Lock()
	defer s.mu.Unlock()
	refused := r >= mqtt.Unspecified // The reason codes from this one on are errors.
	f := s.mu.find(id)
	switch {
	case f != nil && f.isWritten:
		s.advance(f, k, refused)
	case f == nil && k == mqtt.KindPubRec && !refused: // The client would wait for PUBREL for ever.
		s.conn.sendAck(mqtt.KindPubRel, id, mqtt.UnknownID)
	}
	s.pump()
}

// advance takes a flight to its next step. It ignores a packet that doesn't fit the present step. REQUIRES: mu held,
// here and in the next two methods.
func (s *sender) advance(f *flight, k mqtt.Kind, refused bool) {
	switch k {
	case mqtt.KindPubAck:
		if f.step == awaitsAck {
			s.settleAndEnd(f, refused)
		}
	case mqtt.KindPubRec:
		if f.step == awaitsRec && refused {
			s.settleAndEnd(f, refused)
		} else if f.step != awaitsAck { // A repeated PUBREC gets another PUBREL.
			s.noteReceived(f)
		}
	case mqtt.KindPubComp:
		isSettled := len(f.sources) == 0 // Otherwise finish has not sent PUBREL yet, so this PUBCOMP is too early.
		if f.step == awaitsComp && isSettled {
			s.complete(f)
		}
	}
}

// settleAndEnd ends a flight with the client's first answer. The reader is awake, so it needs no interrupt.
func (s *sender) settleAndEnd(f *flight, refused bool) {
	to := messaging.Acked
	if refused {
		to = messaging.Rejected
	}
	for _, from := range f.sources {
		s.mu.chores.settlements = append(s.mu.chores.settlements, settlement{source: from, to: to})
	}
	s.mu.end(f)
}

// complete ends a flight after PUBCOMP. The client then forgets the message, and would take a further copy for a new
// message. So complete drops the copies that wait in the sender. An orphan stays in the list instead, because its
// copy may be yet to come.
func (s *sender) complete(f *flight) {
	switch {
	case f.uid == 0: // No queue has a copy.
	case f.isOrphan:
		f.step = awaitsCopy
	case s.conn.persistent:
		s.dropCopies(f.uid)
	}
	s.mu.end(f)
}

func (s *sender) takeChores() chores {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := s.mu.chores
	s.mu.chores = chores{}
	return taken
}

// takeSettlements is like takeChores, but leaves the chores that depend on a save for the next commit.
func (s *sender) takeSettlements() chores {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := chores{settlements: s.mu.chores.settlements}
	s.mu.chores.settlements = nil
	return taken
}

// finish does the chores that have waited until the session's flights were saved. It lets the new flights send their
// PUBLISH. For each flight that has got its PUBREC, it acks the message in its queue, and sends PUBREL. Only the
// reader calls it.
//
// PUBREL waits until the queue has stored the message's ack. After PUBREL the client forgets the message, and would
// take a redelivery for a new one.
func (s *sender) finish(ctx context.Context, c chores) error {
	if len(c.unsaved)+len(c.received) == 0 {
		return nil
	}
	var acks chores
	var acked []*flight // one for each settlement
	s.mu.Lock()
	for _, f := range c.unsaved {
		f.isSaved = true
	}
	for _, f := range c.received {
		for _, from := range f.sources {
			acks.settlements = append(acks.settlements, settlement{source: from, to: messaging.Acked})
			acked = append(acked, f)
		}
		f.sources = nil
	}
	s.pump()
	s.mu.Unlock()
	acks.settle()
	if len(acks.settlements) > 0 && !s.conn.AwaitStored() {
		return mqtt.Errorf(mqtt.Unavailable, "a queue has not stored an acknowledgement of QoS 2")
	}
	// An ack may have had no effect. Its flight then becomes an orphan, so that the sender can drop the copy.
	for i, ack := range acks.settlements {
		if ack.ch.isOwnReliableQueue() && ack.ch.MayComeAgain(ctx, ack.tag, ack.handout) {
			s.orphan(acked[i])
		}
	}
	for _, f := range c.received {
		if f.id != 0 { // An ended flight has the id 0. Only the reader changes the id, so this needs no lock.
			s.conn.sendAck(mqtt.KindPubRel, f.id, mqtt.Success)
		}
	}
	return nil
}

// orphan keeps a flight beyond its PUBCOMP, so that a later copy of its message is recognized.
func (s *sender) orphan(f *flight) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.isOrphan = true
	s.mu.orphaned = time.Now()
}
