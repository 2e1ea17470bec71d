// Package ledger judges a simulated run, by docs/reference/loss-cases.md. The clients of all protocols tell
// it what they have sent, what the brokers have promised, and what has arrived. It knows nothing of the
// brokers' insides. These are its rules:
//
//   - A promised message reaches each queue of its route, and comes until a consumer acks it.
//   - A message arrives unchanged, only in the queues of its route, and never if it was withdrawn.
//   - A message comes again only with the redelivered flag, and only if its consumer has given it back, has ended,
//     or was given up with its broker. The clients and the run tell the ledger of each end.
//   - A queue doesn't deliver a message whose ack is stored. A commit, a receipt and the answer to a close promise that.
//     Any other ack is stored after a second without trouble, unless an end has met it: see connection.go.
//   - Without the flag, one publisher's promised messages reach a consumer in order.
//   - All readers of a stream see the same message at an offset, and skip none.
//   - No TTL, delay or retention ends before its time: see deadline.go.
//
// Each exception is a row of that page: see package losses. Ledger.Shares says how often a run has needed it.
//
// Messages are named m1, m2, and so on, in the history and in their bodies.
package ledger

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
)

// Config connects a ledger with its run. Now and Tell must not call the ledger.
type Config struct {
	Now func() time.Duration
	// Tell adds a line to the run's history.
	Tell func(format string, args ...any)
	// Broken reports a broken promise. The subject is the message's name, or "".
	Broken func(subject, complaint string)
	// OnPromise is called after each promise, so that the run can test it at the worst moment.
	OnPromise func()
}

// Ledger is safe for concurrent use, as are the values that it returns.
type Ledger struct {
	config Config

	mu        sync.Mutex
	messages  []*Message
	consumers []*Consumer
	readers   []*Reader
	deadlines []*Deadline
	streams   map[*Queue]map[uint64]*Message // each stream's messages, by offset
	pauses    map[string][]period            // by broker
	absences  map[string][]period            // by broker: when a leader may give it up
	outages   map[string][]period            // by broker: from each end of its process until it has recovered
	faults    []period                       // each until the cluster has recovered
	links     []*Link
	faultsEnd time.Duration // the latest known end of a fault
	shares    losses.Shares
	found     []finding // broken promises that are not reported yet
}

type finding struct{ subject, complaint string }

// Queue describes a queue or a stream. Set its fields before its first use.
type Queue struct {
	Name   string
	Stream bool
	// IsNamedAlike says that the brokers know the queue by this name too.
	IsNamedAlike bool
	// Dead gets the messages that consumers reject. Without it, a rejection counts as an ack.
	Dead *Queue
	// Link is set by Ledger.Link.
	Link *Link
	// SingleActive says that a consumer may get nothing, because another is the active one.
	SingleActive bool
	// MayLoseTransient says that the queue delivers a transient message without an ack, as MQTT does with QoS 0.
	MayLoseTransient bool

	ended   *losses.Excuse
	endedAt time.Duration
}

// Route is a way to publish. Every protocol reaches it through the exchange amq.topic, with Key.
type Route struct {
	Key string
	// Direct, unless it is "", is a queue's name. A publish straight to that queue has the same effect.
	Direct string
	// Stream says that Direct is a stream.
	Stream bool
	// Queues get the route's messages. After the route's first use, only Ledger.Bind changes them.
	Queues []*Queue
}

// New returns an empty ledger.
func New(c Config) *Ledger {
	return &Ledger{
		config: c, streams: map[*Queue]map[uint64]*Message{},
		pauses: map[string][]period{}, absences: map[string][]period{}, outages: map[string][]period{},
	}
}

// Bind records that a broker has confirmed a binding or a subscription. The queue must get the messages
// that are sent from now on, and may get earlier ones.
func (l *Ledger) Bind(r *Route, q *Queue) {
	l.config.Tell("%s is bound to %s", q.Name, r.Key)
	defer l.lock()()
	if !slices.Contains(r.Queues, q) {
		r.Queues = append(slices.Clone(r.Queues), q)
	}
}

// End records that a queue may have ended with its messages, as a clean session of MQTT does.
func (l *Ledger) End(q *Queue, why *losses.Excuse) {
	l.config.Tell("%s may have ended", q.Name)
	defer l.lock()()
	q.ended = why
	q.endedAt = l.config.Now()
}

// lock returns the function that unlocks, and then reports the findings.
func (l *Ledger) lock() (unlock func()) {
	l.mu.Lock()
	return func() {
		found := l.found
		l.found = nil
		l.mu.Unlock()
		for _, f := range found {
			l.config.Broken(f.subject, f.complaint)
		}
	}
}

// broken requires the lock. m may be nil.
func (l *Ledger) broken(m *Message, format string, args ...any) {
	f := finding{complaint: fmt.Sprintf(format, args...)}
	if m != nil {
		f.subject = m.String()
	}
	l.found = append(l.found, f)
}
