package amqp10clients

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

const offsetFilter = "rabbitmq:stream-offset-spec"

// reader reads a shared stream, over many connections.
type reader struct {
	*stage.Actor
	stream *ledger.Queue
	next   uint64 // the offset after the last one that it has read
}

func playReader(a *stage.Actor) {
	r := &reader{Actor: a, stream: stage.Pick(a, a.Streams)}
	for a.Working() {
		c := connect(a)
		s := c.begin(anyWindow(a))
		for !c.over && a.Working() {
			r.read(s)
			if a.Misbehaves(2) {
				break
			}
		}
		c.leave()
	}
}

// read reads with one link.
func (r *reader) read(s *session) {
	record := r.Ledger.Reader(r.Name, r.stream)
	from, lowest := r.chooseStart(record)
	l := s.receiver(streamSource(r.stream.Name, symbols{"from": filter(offsetFilter, from)}), fields{
		attachSndSettleMode: stage.Pick(r.Actor, []uint8{modeUnsettled, modeSettled}),
	})
	if l.terminus[sourceFilter].Lookup("from").Kind == wire.Null {
		s.failf("the broker's source doesn't repeat the offset %v", from)
	}
	prefetch := stage.Pick(r.Actor, []uint32{10, 100, 1000})
	for !s.over && r.Working() && !r.Misbehaves(30) {
		l.topUp(prefetch)
		s.linger(time.Millisecond, 200*time.Millisecond)
		if r.Misbehaves(8) {
			l.drain(0)
		} else if r.Misbehaves(15) {
			l.stop()
		}
		arrived := l.take()
		for _, m := range arrived {
			offset := m.MessageAnnotations.Lookup("x-stream-offset")
			if offset.Kind == wire.Null || offset.Uint() < lowest {
				s.failf("a message of %s has the offset %v, want one from %d on", r.stream.Name, offset.Bytes, lowest)
				return
			}
			record.Got(offset.Uint(), m.Data)
			r.next = offset.Uint() + 1
			r.Progress()
		}
		if len(arrived) > 0 && !l.presettled {
			s.settle(accepted, arrived...)
		}
	}
	l.detach()
}

// chooseStart returns the value of the offset filter, and the lowest offset that may then come.
func (r *reader) chooseStart(record *ledger.Reader) (from any, lowest uint64) {
	switch {
	case r.Misbehaves(6):
		return stage.Pick(r.Actor, []string{"last", "next"}), 0
	case r.Misbehaves(10):
		record.From(0)
		return "first", 0
	case r.Misbehaves(6):
		r.next = uint64(r.IntN(int(r.next) + 1))
	case r.next > 0:
		r.Reach(resumedStream)
	}
	record.From(r.next)
	return r.next, r.next
}

func streamSource(stream string, filters symbols) fields {
	return fields{terminusAddress: queueAddress(stream), sourceFilter: filters}
}

func filter(name symbol, value any) described { return described{name, value} }
