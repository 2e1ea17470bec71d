package ledger

import (
	"strings"
	"testing"
	"time"
)

// scene has a queue with dead letters, and a stream.
type scene struct {
	*Ledger
	now                 time.Duration
	complaints          []string
	queue, dead, stream *Queue
	toQueue, toStream   *Route
	publisher           *Publisher
}

func newScene() *scene {
	s := &scene{dead: &Queue{Name: "dead"}, stream: &Queue{Name: "s", Stream: true}}
	s.queue = &Queue{Name: "q", Dead: s.dead}
	s.toQueue = &Route{Key: "q", Queues: []*Queue{s.queue}}
	s.toStream = &Route{Key: "s", Queues: []*Queue{s.stream}}
	s.Ledger = New(Config{
		Now: func() time.Duration {
			s.now += time.Millisecond
			return s.now
		},
		Tell:      func(string, ...any) {},
		Broken:    func(_, complaint string) { s.complaints = append(s.complaints, complaint) },
		OnPromise: func() {},
	})
	s.publisher = s.Publisher("p")
	return s
}

func (s *scene) promised(r *Route) *Message {
	m := s.publisher.Send(r, 20)
	m.Promised()
	return m
}

// take delivers a message to a new consumer.
func (s *scene) take(q *Queue, m *Message, redelivered bool) Delivery {
	return s.Consumer("c", q, "b1").Got(m.Body(), redelivered)
}

// goesOn shows that a consumer is still served.
func (s *scene) goesOn(c *Consumer) {
	c.Got(s.Publisher("another").Send(s.toQueue, 1).Body(), false).Acked()
}

// read gives a new reader the messages at their indexes, except nil.
func (s *scene) read(messages ...*Message) *Reader {
	r := s.Reader("r", s.stream)
	for offset, m := range messages {
		if m != nil {
			r.Got(uint64(offset), m.Body())
		}
	}
	return r
}

var stories = []struct {
	name, complaint string
	play            func(s *scene)
}{
	{"acked", "", func(s *scene) { s.take(s.queue, s.promised(s.toQueue), false).Acked() }},
	{"no promise", "", func(s *scene) { s.publisher.Send(s.toQueue, 1).Refused() }},
	{"never delivered", "lost in q", func(s *scene) { s.promised(s.toQueue) }},
	{"transient", "lost in q", func(s *scene) { s.promised(s.toQueue).Transient() }},
	{"never acked", "lost in q", func(s *scene) { s.take(s.queue, s.promised(s.toQueue), false) }},
	{"no dead letter", "lost in dead", func(s *scene) { s.take(s.queue, s.promised(s.toQueue), false).Rejected() }},
	{"dead letter", "", func(s *scene) {
		m := s.promised(s.toQueue)
		s.take(s.queue, m, false).Rejected()
		s.take(s.dead, m, false).Acked()
	}},
	{"not rejected", "never have reached", func(s *scene) { s.take(s.dead, s.promised(s.toQueue), false) }},
	{"changed", "changed body", func(s *scene) { s.Consumer("c", s.queue, "b1").Got(s.promised(s.toQueue).Body()[:9], false) }},
	{"withdrawn", "withdrawn", func(s *scene) {
		m := s.publisher.Send(s.toQueue, 1)
		s.take(s.queue, m, false)
		m.Withdrawn()
	}},
	{"duplicated", "without the redelivered flag", func(s *scene) {
		m := s.promised(s.toQueue)
		s.take(s.queue, m, false)
		s.BrokerEnds("b1")
		s.take(s.queue, m, false).Acked()
	}},
	{"requeued", "", func(s *scene) {
		m := s.promised(s.toQueue)
		c := s.Consumer("c", s.queue, "b1")
		c.Got(m.Body(), false).Requeued()
		c.Got(m.Body(), true).Acked()
		s.goesOn(c)
	}},
	{"requeued, and without the flag", "without the redelivered flag", func(s *scene) {
		m := s.promised(s.toQueue)
		s.take(s.queue, m, true).Requeued()
		s.take(s.queue, m, false).Acked()
	}},
	{"after a stored ack", "its ack was stored", func(s *scene) {
		m := s.promised(s.toQueue)
		s.take(s.queue, m, false).AckStored()
		s.take(s.queue, m, true).Acked()
	}},
	{"after a stored ack, to an older consumer", "its ack was stored", func(s *scene) {
		m := s.promised(s.toQueue)
		older := s.Consumer("c", s.queue, "b2")
		s.take(s.queue, m, false).AckStored()
		older.Got(m.Body(), true).Acked()
	}},
	{"after a stored rejection", "its ack was stored", rejectAndTakeAgain},
	{"after a stored rejection and a cut", "its ack was stored", func(s *scene) {
		s.Partitioned("b1", s.now)
		rejectAndTakeAgain(s)
	}},
	{"out of order", "had sent later", func(s *scene) {
		first, second := s.promised(s.toQueue), s.promised(s.toQueue)
		c := s.Consumer("c", s.queue, "b1")
		c.Got(second.Body(), false).Acked()
		c.Got(first.Body(), false).Acked()
	}},
	{"sent before the binding, and retried", "", func(s *scene) {
		route := &Route{Key: "late"}
		early := s.promised(route)
		s.Bind(route, s.queue)
		c := s.Consumer("c", s.queue, "b1")
		c.Got(s.promised(route).Body(), false).Acked()
		c.Got(early.Body(), false).Acked()
	}},
	{"stream", "", func(s *scene) { s.read(s.promised(s.toStream), s.promised(s.toStream)).Complete() }},
	{"stream that changes", "now has", func(s *scene) {
		s.read(s.promised(s.toStream))
		s.read(s.promised(s.toStream))
	}},
	{"stream that shrinks", "has lost it", func(s *scene) {
		s.read(s.promised(s.toStream))
		s.read().Complete()
	}},
	{"reader that skips", "skipped m2", func(s *scene) {
		a, b, c := s.promised(s.toStream), s.promised(s.toStream), s.promised(s.toStream)
		s.read(a, nil, c)
		s.read(a, b, c).Complete()
	}},
}

func TestTheLedgerFindsEachBrokenPromise(t *testing.T) {
	for _, story := range stories {
		s := newScene()
		story.play(s)
		s.Judge()
		got := strings.Join(s.complaints, "; ")
		if (got == "") != (story.complaint == "") || !strings.Contains(got, story.complaint) {
			t.Errorf("%s: the ledger complains %q, want %q", story.name, got, story.complaint)
		}
	}
}

func TestTheRunHearsOfPromisesForMessagesAndForAcks(t *testing.T) {
	s := newScene()
	promises := 0
	s.config.OnPromise = func() { promises++ }
	s.take(s.queue, s.promised(s.toQueue), false).AckStored()
	if promises != 2 {
		t.Errorf("the run has heard of %d promises, want 2", promises)
	}
}

func rejectAndTakeAgain(s *scene) {
	m := s.promised(s.toQueue)
	first := s.take(s.queue, m, false)
	first.Rejected()
	first.AckStored()
	s.take(s.queue, m, true).Acked()
}
