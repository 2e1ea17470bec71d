package outbox

import "sync"

const (
	// MaxControlBytes bounds the pending output for a client that publishes but does not read its
	// confirms and returned messages. Beyond this limit the broker stops reading from the client.
	MaxControlBytes = 4 << 20
	// endBytes is how much the end of a consumer, which is the answer to its cancel, counts toward MaxControlBytes.
	// Ends are queued among the deliveries, but a consumer's credit does not limit their number. They therefore have
	// to be limited by MaxControlBytes.
	endBytes = 256
	// idleControl bounds the capacity for control bytes that an idle connection keeps.
	idleControl = 512
	// IdleDeliveries bounds the capacity for deliveries, and that for segments, that an idle connection keeps.
	IdleDeliveries = 8
)

// Batch holds the output that the writer takes at once.
type Batch[D, B any] struct {
	Control       []byte       // output that the protocol has encoded already
	Deliveries    []D          // the writer encodes these
	Segments      []Segment[B] // the order in which the two are written
	RetryHeldBack bool         // the writer must first retry the deliveries that it could not write earlier

	// otherUnits counts the unread output that is neither control bytes nor messages, in units of endBytes. Each
	// consumer's end adds 1. An InOrder or Body segment adds 1, plus the size that Outbox.SendInOrder or
	// Outbox.SendBody was given, converted to units.
	otherUnits int
}

// Segment is one step of a batch. Invariant: exactly one field is set.
type Segment[B any] struct {
	Control    int                 // so many of the batch's control bytes come next
	Deliveries int                 // so many of its deliveries come next
	InOrder    func([]byte) []byte // the writer calls this function, which appends its own output
	Body       *B                  // the writer sends this large body
}

// uncredited returns the bytes of the output that no consumer's credit bounds: everything but the delivered
// messages.
func (out *Batch[D, B]) uncredited() int { return len(out.Control) + out.otherUnits*endBytes }

// reset empties the batch and keeps its memory.
func (out *Batch[D, B]) reset() {
	clear(out.Deliveries)
	clear(out.Segments)
	out.Control, out.Deliveries, out.Segments = out.Control[:0], out.Deliveries[:0], out.Segments[:0]
	out.otherUnits, out.RetryHeldBack = 0, false
}

// trim frees memory that an idle connection need not keep. A large slice of deliveries goes into the pool "spare", so
// that a later batch of any connection can reuse it.
func (out *Batch[D, B]) trim(spare *sync.Pool) {
	if cap(out.Control) > idleControl {
		out.Control = nil
	}
	if cap(out.Deliveries) > IdleDeliveries {
		spare.Put(new(out.Deliveries))
		out.Deliveries = nil
	}
	if cap(out.Segments) > IdleDeliveries {
		out.Segments = nil
	}
}
