package messaging

import (
	"sync"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// maxControlBytes bounds the pending output for a client that publishes but does not read its
	// confirms and returned messages. Beyond this limit the broker stops reading from the client.
	maxControlBytes = 4 << 20
	// endBytes is how much the end of a consumer (delivery.isEnd) counts toward maxControlBytes. Ends are
	// queued among the deliveries, but a consumer's credit does not limit their number. They therefore
	// have to be limited by maxControlBytes.
	endBytes = 256
	// idleControl and idleDeliveries bound the buffer capacity that an idle connection keeps.
	idleControl    = 512
	idleDeliveries = 8
)

// outgoing is one batch that the writer takes from the outbox. It holds deliveries, which the
// writer encodes, and all other output (control bytes), which the protocol has already encoded.
type outgoing struct {
	control    []byte
	deliveries []delivery
	segments   []segment // the order in which control bytes and deliveries are written
	ends       int       // number of consumers' ends in deliveries, plus the calls of SendInOrder, weighted by their sizes
	// The writer holds back some deliveries (see stale.go). recheckStale is set when a group's leader
	// has reported who owns those deliveries.
	recheckStale bool
	// tally holds the writer's counts for this batch.
	tally tally
}

// segment is a run of control bytes, a run of deliveries (a count), or the arguments of SendInOrder or SendBody.
// Invariant: exactly one field is set.
type segment struct {
	control, deliveries int
	inOrder             Encode
	body                *bodyOutput
}

// Len and At implement gateway.UpcomingBodies. They have pointer receivers, so the conversion to
// that interface allocates nothing.
func (out *outgoing) Len() int { return len(out.deliveries) }

// At returns the location of the i-th delivery's body, or false if it is not in the log.
func (out *outgoing) At(i int) (entry.GroupID, entry.Ref, bool) {
	d := &out.deliveries[i]
	if d.isEnd || d.to.stream != nil {
		return 0, entry.Ref{}, false
	}
	return d.to.channelQueue.buffer.id, d.ref, true
}

// uncredited returns the size of the control bytes and consumers' ends. Unlike deliveries,
// they are not bounded by a consumer's credit.
func (out *outgoing) uncredited() int { return len(out.control) + out.ends*endBytes }

// reset empties the batch and keeps its memory.
func (out *outgoing) reset() {
	clear(out.deliveries)
	clear(out.segments)
	out.control, out.deliveries, out.segments = out.control[:0], out.deliveries[:0], out.segments[:0]
	out.ends, out.recheckStale = 0, false
}

// spareDeliveries holds the empty buffers, of type *[]delivery, that idle connections have given up.
// A busy connection is idle between its batches, and would otherwise grow a new buffer for each.
var spareDeliveries sync.Pool

// trim frees memory that an idle connection need not keep.
func (out *outgoing) trim() {
	if cap(out.control) > idleControl {
		out.control = nil
	}
	if cap(out.deliveries) > idleDeliveries {
		spareDeliveries.Put(new(out.deliveries))
		out.deliveries = nil
	}
	if cap(out.tally.entries) > 1 {
		out.tally.entries = nil
	}
	if cap(out.segments) > idleDeliveries {
		out.segments = nil
	}
}
