package amqp10server

import (
	"cmp"
	"strings"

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
	noted, isFull := s.full.LoadAndDelete(tag)
	queue, _ := noted.(string)
	if queue == "" && s.sendsToQueue() {
		queue = string(s.target.key)
	}
	return s.answer(dst, tag, false, amqp10.Rejected, refusalOf(queue, isFull, s.conn.QuorumShortage()))
}

// WatchFull implements messaging.FullWatcher.
func (s sink) WatchFull(tag uint64, queue string) { s.full.Store(tag, queue) }

// refusalOf returns the error of a nack, with the words and the details of RabbitMQ 4.3. The queue is "" if it is unknown.
// The shortage is the result of Connection.QuorumShortage.
func refusalOf(queue string, isFull bool, shortage string) *fault {
	queue = strings.ToValidUTF8(queue, "?")
	subject := "a queue"
	if queue != "" {
		subject = "queue '" + queue + "'"
	}
	description, reason := subject+" exceeded maximum length", "maxlen"
	if !isFull {
		description = cmp.Or(shortage, subject+" is deleted, or has had no leader in time") + ": send the message again"
		reason = "unavailable"
	}
	info, start := amqp10.BeginCompound(nil)
	info = amqp10.AppendSymbol(amqp10.AppendSymbol(info, "reason"), reason)
	pairs := 1
	if queue != "" {
		info = amqp10.AppendString(amqp10.AppendSymbol(info, "queue"), queue)
		pairs++
	}
	room := max(maxDescription-len(info), 0) // The details share the description's room in the frame.
	f := faultf(ofLink, "resource-limit-exceeded", "%s", description[:min(len(description), room)])
	f.info = amqp10.EndMap(info, start, pairs)
	return f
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
