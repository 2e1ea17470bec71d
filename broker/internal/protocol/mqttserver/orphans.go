package mqttserver

import (
	"slices"
	"time"
)

// A queue may deliver a flight's message again. Such a redelivery is called a copy. The sender recognizes it by its
// uid, the random id of a message of QoS 2.
//
// An orphan is a flight that expects a copy. That has two causes. The flight may come from an earlier connection,
// whose unacked messages the queue delivers again. Or the broker has acked the message in its queue, but the ack may
// have had no effect, for example because the queue was relocated meanwhile.

const (
	// orphanTime is how long orphans wait for their copies: see endOrphans. A copy never comes if the message was
	// settled, has expired or was purged.
	orphanTime = time.Minute
	// maxOrphans bounds the orphans of a client that keeps reconnecting. It is twice the largest window.
	maxOrphans = 2000
)

// isRecognizable reports whether the sender can recognize a redelivery of the message: it has a uid, and comes from
// the session's own queue for QoS 1 and 2.
func (o *outgoing) isRecognizable() bool {
	return o.uid != 0 && o.from.ch != nil && o.from.ch.isOwnReliableQueue()
}

// earlierFlightOf returns the flight that an earlier delivery of the same message has begun, or nil.
// REQUIRES: mu held.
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
// Setting o.message to nil keeps the copy from being sent. REQUIRES: mu held.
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

// dropCopies drops the waiting copies of a message that the client has finished with. A queue delivers a
// message to the same connection again if it had counted this broker as lost. REQUIRES: mu held.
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

// orphan keeps a flight beyond its PUBCOMP, so that a later copy of its message is recognized.
func (s *sender) orphan(f *flight) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.isOrphan = true
	s.mu.orphaned = time.Now()
}

// endOrphans stops waiting for the orphans' messages, once orphanTime has passed. The sender calls it when its queue
// delivers a message for the first time. A queue sends its redeliveries before such a message, so no copy can follow.
//
// An orphan in awaitsCopy then leaves the list. One in awaitsRec can't repeat its PUBLISH, so it goes on as if its
// PUBREC had come. One in awaitsComp becomes an ordinary flight. REQUIRES: mu held.
func (s *sender) endOrphans() {
	// While messages wait in the sender, one of them may be an orphan's copy.
	if s.mu.orphaned.IsZero() || time.Since(s.mu.orphaned) < orphanTime || len(s.mu.waiting) > 0 {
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
