package gateway

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

const (
	// MaxInlineBytes bounds the bodies in one Deliver. Bodies are sent inline if the Client's
	// broker has no replica of the group, the leader has the bodies in memory, and the lane has room.
	// Other bodies are fetched before they are written to the consumer's socket.
	MaxInlineBytes = 1 << 20
	// maxKeptInline bounds the bytes of the bodies that a Client keeps until they are written to the
	// consumers, in case consumers stop reading. Dropped bodies are fetched when needed.
	maxKeptInline = 16 << 20
	// inlineOverhead is the approximate memory overhead per kept body.
	inlineOverhead = 256
)

// ErrBodyUnavailable is wrapped by the errors of a read that has waited in vain: this broker's replica of the group
// lags, or no other replica answers. Another broker may have the body.
var ErrBodyUnavailable = errors.New("broker: the message is not available on this broker")

// UpcomingBodies lists the bodies that a connection will write next, roughly in order. The list is
// used to read ahead when bodies are fetched from another broker.
type UpcomingBodies interface {
	Len() int
	// At returns the location of the i-th body, or false if that delivery has none.
	At(i int) (entry.GroupID, entry.Ref, bool)
}

// InlineBodies holds the bodies that came with a Client's deliveries, until the connections write them. It is safe for
// concurrent use.
type InlineBodies struct {
	mayHaveBodies atomic.Bool // spares the lock while the broker reads all bodies from its replica
	mu            struct {
		sync.Mutex
		kept keptBodies
	}
}

// put keeps the bodies of deliveries. The list of bodies is empty, or has an element for each delivery.
func (b *InlineBodies) put(deliveries []queue.Delivery, bodies [][]byte) {
	if len(bodies) == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.kept.put(deliveries, bodies)
	b.mayHaveBodies.Store(true)
}

// Take returns a body. It succeeds once for each delivery that carried the body.
func (b *InlineBodies) Take(ref entry.Ref) ([]byte, bool) {
	if !b.mayHaveBodies.Load() {
		return nil, false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	body, ok := b.mu.kept.take(ref)
	b.mayHaveBodies.Store(len(b.mu.kept.bodies) > 0)
	return body, ok
}

// Has reports whether Take would return a body.
func (b *InlineBodies) Has(ref entry.Ref) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.kept.bodies[ref].from != nil
}

func (b *InlineBodies) clear() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.kept = keptBodies{}
}

// keptBodies is the content of InlineBodies. The bodies from
// one Message share its memory, so they are dropped together, oldest Message first.
type keptBodies struct {
	bodies   map[entry.Ref]inlineBody
	messages []*inlineMessage // oldest first; some may have no bodies left
	bytes    int              // the sum of the messages' bytes
}

type inlineBody struct {
	from *inlineMessage
	body []byte
	// deliveries counts the pending deliveries of this body. A publish may reach several queues, which share its
	// body.
	deliveries int
}

// inlineMessage tracks the bodies that came in one Message.
type inlineMessage struct {
	refs  []entry.Ref
	bytes int
	kept  int // the number of bodies that are not written yet
}

// put keeps the bodies that came in one Message. Beyond maxKeptInline, it drops the bodies of the oldest Messages, but
// never the new ones.
func (b *keptBodies) put(deliveries []queue.Delivery, bodies [][]byte) {
	from := &inlineMessage{refs: make([]entry.Ref, 0, len(bodies))}
	for i, body := range bodies {
		// This delivery came without its body.
		if len(body) == 0 {
			continue
		}
		ref := deliveries[i].Ref
		if known, ok := b.bodies[ref]; ok {
			known.deliveries++
			b.bodies[ref] = known
			continue
		}
		if b.bodies == nil {
			b.bodies = make(map[entry.Ref]inlineBody)
		}
		b.bodies[ref] = inlineBody{from, body, 1}
		from.refs = append(from.refs, ref)
		from.bytes += len(body) + inlineOverhead
		from.kept++
	}
	if from.kept == 0 {
		return
	}
	// An element of b.messages is empty once it has no bodies left. trim removes empty elements only from the front,
	// so one body that is never taken would keep all later elements in the list. Therefore remove all empty elements
	// here, once they are the majority. They are if the list has more than twice as many elements as there are
	// bodies. The extra 16 spares short lists.
	if len(b.messages) > 2*len(b.bodies)+16 {
		b.messages = slices.DeleteFunc(b.messages, func(m *inlineMessage) bool { return m.kept == 0 })
	}
	b.messages = append(b.messages, from)
	b.bytes += from.bytes
	for b.bytes > maxKeptInline && len(b.messages) > 1 {
		b.drop(b.messages[0])
	}
	b.trim()
}

// take returns a body. It succeeds once for each delivery that carried the body.
func (b *keptBodies) take(ref entry.Ref) ([]byte, bool) {
	known, ok := b.bodies[ref]
	if !ok {
		return nil, false
	}
	known.deliveries--
	if known.deliveries > 0 {
		b.bodies[ref] = known
		return known.body, true
	}
	delete(b.bodies, ref)
	known.from.kept--
	if known.from.kept == 0 {
		// All bodies of the message are taken, so drop need not look for any.
		known.from.refs = nil
		b.drop(known.from)
		b.trim()
	}
	return known.body, true
}

// drop forgets the remaining bodies of m.
func (b *keptBodies) drop(m *inlineMessage) {
	for _, ref := range m.refs {
		// The body may have been taken, and then have come again in a later Message. That copy must stay.
		if b.bodies[ref].from == m {
			delete(b.bodies, ref)
		}
	}
	b.bytes -= m.bytes
	*m = inlineMessage{}
	if len(b.messages) > 0 && b.messages[0] == m {
		b.messages = b.messages[1:]
	}
}

// trim removes leading messages that have no bodies left.
func (b *keptBodies) trim() {
	for len(b.messages) > 0 && b.messages[0].kept == 0 {
		b.messages[0] = nil
		b.messages = b.messages[1:]
	}
	if len(b.messages) == 0 {
		b.messages = nil
	}
}
