package ledger

import (
	"bytes"
	"slices"
	"strconv"
	"time"
)

// Publisher is a sequence of messages whose order the brokers keep: one channel, link or connection, or
// one idempotent producer.
type Publisher struct {
	l    *Ledger
	name string
}

// Message is one message of a run.
type Message struct {
	number    int
	size      int
	sent      time.Duration
	publisher *Publisher
	route     *Route
	due       []*Queue // the route's queues when it was sent

	copies              int // how often the brokers may store it
	promised, withdrawn bool
	refused, transient  bool
	promisedAt          time.Duration
	resumed             bool // see Resumed
	fates               map[*Queue]*fate
}

// Publisher begins a sequence. The name appears in the history.
func (l *Ledger) Publisher(name string) *Publisher { return &Publisher{l, name} }

// Send returns a new message with a body of about size bytes. Call it before the message is written.
func (p *Publisher) Send(r *Route, size int) *Message {
	l := p.l
	unlock := l.lock()
	m := &Message{number: len(l.messages) + 1, size: size, sent: l.config.Now(), publisher: p, route: r, due: r.Queues, copies: 1}
	l.messages = append(l.messages, m)
	unlock()
	l.config.Tell("%s sends %v to %s", p.name, m, r.Key)
	return m
}

// String returns the message's name.
func (m *Message) String() string { return "m" + strconv.Itoa(m.number) }

// Route returns the route to which the message was sent.
func (m *Message) Route() *Route { return m.route }

// Body returns the message's body, which is printable ASCII.
func (m *Message) Body() []byte {
	word := []byte(m.String() + " ")
	return bytes.Repeat(word, 1+m.size/len(word))
}

// Transient records that the message is not persistent. Call it before the message is written.
func (m *Message) Transient() { m.record("asks for no persistence of", func() { m.transient = true }) }

// IsTransient reports whether Transient was called.
func (m *Message) IsTransient() bool {
	defer m.publisher.l.lock()()
	return m.transient
}

// Promised records a confirm, a commit, the outcome accepted, a PUBACK, a PUBREC or a receipt.
func (m *Message) Promised() {
	m.record("has the promise for", func() {
		m.promised = true
		m.promisedAt = m.publisher.l.config.Now()
	})
	m.publisher.l.config.OnPromise()
}

// Refused records a nack. The message may be stored or not, as if no answer had come. Later messages
// may have passed it when its retry is stored.
func (m *Message) Refused() { m.record("has a refusal for", func() { m.refused = true }) }

// SentAgain records a repeat that the brokers can't recognise, so they may store one more copy. Don't
// call it for a repeat that they promise to drop.
func (m *Message) SentAgain() { m.record("repeats", func() { m.copies++ }) }

// Resumed records a repeat on a new connection that the brokers promise to drop if they have the message.
func (m *Message) Resumed() { m.record("resumes", func() { m.resumed = true }) }

// Withdrawn records that the message must never arrive: it was rolled back, or never sent in whole.
func (m *Message) Withdrawn() {
	m.record("withdraws", func() {
		m.withdrawn = true
		if len(m.fates) > 0 {
			m.publisher.l.broken(m, "%v has arrived, although it was withdrawn", m)
		}
	})
}

func (m *Message) record(verb string, change func()) {
	l := m.publisher.l
	l.config.Tell("%s %s %v", m.publisher.name, verb, m)
	defer l.lock()()
	change()
}

// identify returns the message that has arrived from a queue, or nil if the body is not intact. It
// requires the lock.
func (l *Ledger) identify(client string, q *Queue, body []byte) *Message {
	name, _, _ := bytes.Cut(body, []byte(" "))
	number, err := strconv.Atoi(string(bytes.TrimPrefix(name, []byte("m"))))
	if err != nil || number < 1 || number > len(l.messages) {
		l.broken(nil, "%s got a body from %s that nobody has sent: %.60q", client, q.Name, body)
		return nil
	}
	m := l.messages[number-1]
	switch {
	case !bytes.Equal(body, m.Body()):
		l.broken(m, "%s got %v from %s with a changed body of %d bytes: %.60q", client, m, q.Name, len(body), body)
		return nil
	case m.withdrawn:
		l.broken(m, "%s got %v from %s, although it was withdrawn", client, m, q.Name)
	case !m.mayReach(q):
		l.broken(m, "%s got %v from %s, which it should never have reached", client, m, q.Name)
	}
	return m
}

func (m *Message) mayReach(q *Queue) bool {
	for source, f := range m.fates {
		if source.Dead == q && f.rejected {
			return true
		}
	}
	return slices.Contains(m.route.Queues, q)
}
