// Package ledger records what a test's clients have seen of each message, and finds the messages that are lost,
// repeated or out of order. It knows no protocol, and makes no excuses of its own.
//
// A test that must tell a fault's rightful repeats from wrong ones needs a judge that knows the faults' times. The
// packages testcluster and simulation each have one.
package ledger

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Ledger identifies messages by keys. The zero value is an empty ledger. It is safe for concurrent use.
type Ledger[K cmp.Ordered] struct {
	// Forgets, if set, selects the messages that need no more checks. That bounds the memory of a long run.
	Forgets func(Message) bool

	mu struct {
		sync.Mutex
		messages   map[K]Message
		deliveries int
	}
}

// Message is the history of a message.
type Message struct {
	Published         time.Time // zero without a call of Publish
	Confirmed, Nacked bool
	Deliveries        []Delivery
	Acks              int

	mayBeLost bool
}

// Delivery is one arrival of a message.
type Delivery struct {
	From        string // a queue or a cluster, if the test has several
	Redelivered bool
	At          time.Time

	place   int  // among all deliveries of the ledger
	inDoubt bool // see Ledger.Doubt
}

// Publish records that a message is about to be sent.
func (l *Ledger[K]) Publish(key K) { l.change(key, func(m *Message) { m.Published = time.Now() }) }

// Confirm records a broker's promise.
func (l *Ledger[K]) Confirm(key K) { l.change(key, func(m *Message) { m.Confirmed = true }) }

// Nack records a broker's refusal.
func (l *Ledger[K]) Nack(key K) { l.change(key, func(m *Message) { m.Nacked = true }) }

// Deliver records a delivery.
func (l *Ledger[K]) Deliver(key K, from string, redelivered bool) {
	l.change(key, func(m *Message) {
		l.mu.deliveries++
		m.Deliveries = append(m.Deliveries, Delivery{From: from, Redelivered: redelivered, At: time.Now(), place: l.mu.deliveries})
	})
}

// Ack records a consumer's ack.
func (l *Ledger[K]) Ack(key K) { l.change(key, func(m *Message) { m.Acks++ }) }

// Excuse allows the loss of a message.
func (l *Ledger[K]) Excuse(key K) { l.change(key, func(m *Message) { m.mayBeLost = true }) }

func (l *Ledger[K]) change(key K, do func(*Message)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.mu.messages[key]
	do(&m)
	if l.Forgets != nil && l.Forgets(m) {
		delete(l.mu.messages, key)
		return
	}
	base.Put(&l.mu.messages, key, m)
}

// Doubt records that a failure may have lost the acks of all deliveries so far from one source.
func (l *Ledger[K]) Doubt(from string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, m := range l.mu.messages {
		m.Deliveries = slices.Clone(m.Deliveries) // Callers of Message may hold the old ones.
		for i, d := range m.Deliveries {
			m.Deliveries[i].inDoubt = d.inDoubt || d.From == from
		}
		l.mu.messages[key] = m
	}
}

// Message returns the history of a message so far.
func (l *Ledger[K]) Message(key K) Message {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.messages[key]
}

// Select returns the sorted keys of the messages that match, such as by Message.IsLost.
func (l *Ledger[K]) Select(matches func(Message) bool) (keys []K) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, m := range l.mu.messages {
		if matches(m) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// Overtaken returns the messages that came after one with a higher key. It leaves out the deliveries with the
// redelivered flag.
func (l *Ledger[K]) Overtaken() (late []K) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var highest K
	firstPlaces := map[K]int{}
	var keys []K
	for key, m := range l.mu.messages {
		if unflagged := m.Unflagged(); len(unflagged) > 0 {
			firstPlaces[key] = unflagged[0].place
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, func(a, b K) int { return firstPlaces[a] - firstPlaces[b] })
	for i, key := range keys {
		if i > 0 && key < highest {
			late = append(late, key)
		} else {
			highest = key
		}
	}
	return late
}

// IsConfirmed returns the field Confirmed, for Select.
func (m Message) IsConfirmed() bool { return m.Confirmed }

// IsUnanswered reports whether the message was published, and neither confirmed nor nacked.
func (m Message) IsUnanswered() bool { return !m.Published.IsZero() && !m.Confirmed && !m.Nacked }

// IsLost reports whether the message was confirmed, and has not arrived.
func (m Message) IsLost() bool { return m.Confirmed && len(m.Deliveries) == 0 && !m.mayBeLost }

// IsRepeatedWithoutFlag reports whether several deliveries lack the redelivered flag.
func (m Message) IsRepeatedWithoutFlag() bool { return len(m.Unflagged()) > 1 }

// Unflagged returns the deliveries without the redelivered flag.
func (m Message) Unflagged() []Delivery {
	return slices.DeleteFunc(slices.Clone(m.Deliveries), func(d Delivery) bool { return d.Redelivered })
}

// Sources returns the number of different sources that have delivered the message.
func (m Message) Sources() (n int) {
	for i, d := range m.Deliveries {
		if !slices.ContainsFunc(m.Deliveries[:i], func(earlier Delivery) bool { return earlier.From == d.From }) {
			n++
		}
	}
	return n
}

// ExtraCopies returns the number of repeats that no lost ack explains.
func (m Message) ExtraCopies() int {
	certain := 0
	for _, d := range m.Deliveries {
		if !d.inDoubt {
			certain++
		}
	}
	return max(certain-1, 0)
}
