package amqp10server

import (
	"cmp"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// This file tells a client the outcomes of its messages:
//
//	accepted   the message is stored                            AppendAck
//	rejected   it may not be stored, or is wrong by itself      AppendNack, reject
//	released   it has reached no queue                          AppendReturn

func (s sink) AppendAck(dst []byte, tag uint64, multiple bool) []byte {
	return s.answer(dst, tag, multiple, amqp10.Accepted, nil)
}

func (s sink) AppendNack(dst []byte, tag uint64) []byte {
	cause := cmp.Or(s.conn.QuorumShortage(), "a queue is full, is deleted, or has had no leader in time")
	why := faultf(ofLink, "resource-limit-exceeded", "%s: send the message again", cause)
	return s.answer(dst, tag, false, amqp10.Rejected, why)
}

// AppendReturn releases the message that the reader is publishing. An ack follows each return. The message must
// leave the list of unconfirmed publishes now, or that ack would accept it.
func (s sink) AppendReturn(dst []byte, _ entry.Content) []byte {
	s.returned = true
	released := s.answer(dst, s.unconfirmed.LastTag(), false, amqp10.Released, nil)
	if s.sendsToQueue() {
		// The link's queue is gone. The link's end takes the place of the outcome, so that the client's send fails.
		return dst
	}
	return released
}

// reject refuses the current message before it is published. If the client expects no outcome, only the link's
// end can tell it, so reject then returns the fault.
func (l *link) reject(f *fault) error {
	if l.delivery.settled {
		return f
	}
	id := l.delivery.id
	l.Send(func(dst []byte) []byte { return l.appendOutcome(dst, id, id, amqp10.Rejected, f) })
	return nil
}

// answer appends an outcome for the messages that a confirm covers. One disposition serves a run of consecutive
// delivery ids.
func (l *link) answer(dst []byte, tag uint64, multiple bool, outcome uint64, why *fault) []byte {
	var first, last uint32 // the current run
	hasRun := false
	l.unconfirmed.Take(tag, multiple, func(m sent) {
		if m.settled {
			return
		}
		if hasRun && m.follows(last) {
			last = m.id
			return
		}
		if hasRun {
			dst = l.appendOutcome(dst, first, last, outcome, why)
		}
		first, last = m.id, m.id
		hasRun = true
	})
	if hasRun {
		dst = l.appendOutcome(dst, first, last, outcome, why)
	}
	return dst
}

// follows reports whether the message continues a run that ends at id. Some clients can't read a run that wraps around.
func (s sent) follows(id uint32) bool { return s.id == id+1 && s.id != 0 }

// appendOutcome appends a disposition that settles the delivery ids first…last. The fault may be nil.
func (l *link) appendOutcome(dst []byte, first, last uint32, outcome uint64, why *fault) []byte {
	if l.conn.closed.Load() {
		return dst
	}
	var room [4]byte
	state := amqp10.NewComposite(room[:0], outcome)
	if why != nil {
		state = state.Encoded(why.encoded())
	}
	return l.session.frame(dst, amqp10.Disposition).Bool(true).Uint(first).Uint(last).Bool(true).Encoded(state.End()).EndFrame()
}
