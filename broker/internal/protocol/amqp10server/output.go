package amqp10server

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// transferOverhead bounds the bytes of a transfer's frame without its payload.
const transferOverhead = 48

// maxBacklog is the size of a backlog, in bytes, at which a large body stops. A smaller one would make package
// messaging load the body more often for a client with a small window.
const maxBacklog = 128 << 10

// frameSize returns the size of the frame with which the broker's output begins.
func frameSize(output []byte) int { return int(binary.BigEndian.Uint32(output)) }

// output is the part of a session that the connection's writer owns. The ids wrap around.
type output struct {
	session          *session
	next, limit      uint32 // the ids of the next transfer, and of the first one beyond the client's window
	nextDelivery     uint32
	incoming, window uint32 // as the broker has last announced them

	backlog      []waiting // the frames of transfers beyond the client's window
	backlogBytes int
	unfinished   *link     // the link whose large body has more pieces, or nil
	responses    []waiting // the messages of the management node that have not begun
	stopped      bool      // a delivery has found no room
	owed         []*link   // the links whose credit is answered after the backlog
}

// waiting is output whose bytes count as held memory.
type waiting struct {
	of    *link
	bytes []byte
}

// isWindowOpen reports whether the client takes another transfer.
func (o *output) isWindowOpen() bool { return int32(o.limit-o.next) > 0 }

// mayWrite reports whether a frame may go now. It must not overtake the backlog.
func (o *output) mayWrite() bool { return len(o.backlog) == 0 && o.isWindowOpen() }

// hasRoom reports whether a message may begin now.
func (o *output) hasRoom() bool { return o.unfinished == nil && o.mayWrite() }

// isWithinMessage reports whether a message has begun, and the client doesn't have all its frames yet.
func (o *output) isWithinMessage() bool { return len(o.backlog) > 0 || o.unfinished != nil }

// addToBacklog changes the backlog's size by n bytes.
func (o *output) addToBacklog(n int) {
	o.backlogBytes += n
	o.session.conn.holdOutput(n)
}

// beginFlow appends the fields of a flow that concern the session.
func (o *output) beginFlow(dst []byte) amqp10.Builder {
	return o.session.frame(dst, amqp10.Flow).Uint(o.incoming).Uint(o.window).Uint(o.next).Uint(math.MaxInt32)
}

// appendCredit appends the flow of a link on which the client receives.
func (o *output) appendCredit(dst []byte, l *link, count, credit uint32, drained bool) []byte {
	return o.beginFlow(dst).Uint(l.handle).Uint(count).Uint(credit).Null(1).Bool(drained).EndFrame()
}

// appendActivity appends a flow that says whether a link is its queue's single active consumer.
func (o *output) appendActivity(dst []byte, l *link, count, credit uint32, isActive bool) []byte {
	properties, start := amqp10.BeginCompound(nil)
	properties = amqp10.AppendBool(amqp10.AppendSymbol(properties, "rabbitmq:active"), isActive)
	return o.beginFlow(dst).Uint(l.handle).Uint(count).Uint(credit).Null(3).Encoded(amqp10.EndMap(properties, start, 1)).EndFrame()
}

// setLimit takes the client's new window, and appends what has waited for it.
func (o *output) setLimit(dst []byte, limit uint32) []byte {
	o.limit = limit
	for len(o.backlog) > 0 && o.isWindowOpen() {
		dst = append(dst, o.backlog[0].bytes...)
		o.addToBacklog(-len(o.backlog[0].bytes))
		o.backlog[0] = waiting{}
		o.backlog = o.backlog[1:]
		o.next++
	}
	return o.resume(dst)
}

// resume lets the answers and the deliveries go on that the backlog or the window has stopped.
func (o *output) resume(dst []byte) []byte {
	dst = o.appendResponses(dst)
	if !o.isWithinMessage() {
		owed := o.owed
		o.owed = nil
		for _, l := range owed {
			dst = l.ResumeCredit(dst)
		}
	}
	if o.stopped && o.mayWrite() {
		o.stopped = false
		o.session.conn.Resume()
	}
	return dst
}

// dropBacklog drops the waiting output of a link, or with nil that of all links.
func (o *output) dropBacklog(of *link) {
	drop := func(list []waiting, count func(int)) []waiting {
		return slices.DeleteFunc(list, func(w waiting) bool {
			dropped := of == nil || w.of == of
			if dropped {
				count(-len(w.bytes))
			}
			return dropped
		})
	}
	o.backlog = drop(o.backlog, o.addToBacklog)
	o.responses = drop(o.responses, o.session.conn.holdOutput)
	if of == nil || o.unfinished == of {
		o.unfinished = nil
	}
}

// transfer describes the frames that carry a message, or a part of one.
type transfer struct {
	link  *link
	id    uint32 // the delivery's; it also serves as the delivery's tag
	first bool   // the frame begins the message
	more  bool   // another frame of the message follows
}

// beginDelivery returns the first transfer of a link's next message.
func (o *output) beginDelivery(l *link) transfer {
	o.nextDelivery++
	return transfer{link: l, id: o.nextDelivery - 1, first: true}
}

// appendHead appends a transfer's frame without its payload.
func (o *output) appendHead(dst []byte, t transfer) []byte {
	b := o.session.frame(dst, amqp10.Transfer).Uint(t.link.handle).Uint(t.id)
	if t.first {
		var tag [4]byte
		binary.BigEndian.PutUint32(tag[:], t.id)
		b = b.Binary(tag[:]).Uint(0).Bool(t.link.presettled)
	} else {
		b = b.Null(3)
	}
	return b.Bool(t.more).End()
}

// endTransfer ends the frame that appendHead has begun at dst[start:], and whose payload begins at dst[payload:].
// It splits a frame that is too large, and moves what exceeds the client's window to the backlog.
func (o *output) endTransfer(dst []byte, start, payload int, t transfer) []byte {
	if len(dst)-start > o.session.conn.frameSize {
		return o.appendSplit(dst[:start], t, slices.Clone(dst[payload:]))
	}
	dst = amqp10.EndFrame(dst, start)
	if o.mayWrite() {
		o.next++
		return dst
	}
	o.backlog = append(o.backlog, waiting{t.link, slices.Clone(dst[start:])})
	o.addToBacklog(len(dst) - start)
	return dst[:start]
}

// appendSplit appends a payload in frames of the client's size. The payload must not lie in dst's memory.
func (o *output) appendSplit(dst []byte, t transfer, payload []byte) []byte {
	for len(payload) > 0 {
		n := min(len(payload), o.session.conn.frameSize-transferOverhead)
		part := t
		part.more = t.more || n < len(payload)
		dst = o.appendTransfer(dst, part, payload[:n])
		payload = payload[n:]
		t.first = false
	}
	return dst
}

// appendTransfer appends the frames for a payload.
func (o *output) appendTransfer(dst []byte, t transfer, payload []byte) []byte {
	head := o.appendHead(dst, t)
	return o.endTransfer(append(head, payload...), len(dst), len(head), t)
}
