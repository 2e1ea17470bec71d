package messaging

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// incoming is a channel's partly received publish. A body in one piece is not stored here: it is
// copied straight from the input to the ops of its groups. The connection's reader owns this struct.
type incoming struct {
	routing.Publish // the next publish reuses the slice Options.Producer

	expects   Part
	mandatory bool
	retained  bool // the protocol keeps the message for later subscribers, as MQTT does
	// forEachQueue is the result of Publisher.retryMayNeedNewQueue.
	forEachQueue bool
	// properties is a copy, and includes the routing keys of the header BCC in a hidden part (see withBCC). Its
	// memory is reused.
	properties []byte
	size, got  uint64 // announced and received size of the body, in bytes

	// The slice incoming.assembled holds the pieces of the body that have been received so far.
	// If incoming.target is set, the publish goes to that one group, and the slice begins with the publish's encoded
	// ops. The body follows them, and so needs no second copy.
	assembled []byte
	target    *routing.Target

	held  int // bytes that holdContent has charged to the connection's memory
	large int // equals incoming.size if the size is at least largeContent; otherwise 0
	// The flag reserved is true if memory was reserved for a large message. A second large message that a connection
	// receives at the same time may have no reservation.
	reserved bool
}

// parseOptions fills in.Options. It copies the producer's name, which would point into the protocol's input.
func (in *incoming) parseOptions(quorums *queueargs.AckQuorums, properties amqp.RawProperties) error {
	buffer := in.Options.Producer[:0]
	err := quorums.ParseHeaders(properties, &in.Options)
	in.Options.Producer = append(buffer, in.Options.Producer...)
	return err
}

// reservedGrowth is how fast the buffer of a content with a reservation grows.
const reservedGrowth = 16

// grow makes room for the next n bytes. The caller has already added n to in.got. The announced size is not allocated
// up front, because the client may never send that much. Instead grow doubles the capacity, up to that size. Each step
// copies the body and leaves garbage, so it takes larger steps if the memory is reserved anyway.
func (in *incoming) grow(n int) {
	if cap(in.assembled)-len(in.assembled) >= n {
		return
	}
	rest := int(in.size-in.got) + n
	step := max(len(in.assembled), n)
	if in.reserved {
		step *= reservedGrowth
	}
	old := in.assembled
	switch {
	case in.size < hugeContent:
		in.assembled = slices.Grow(old, min(step, rest))
	case step >= rest && in.target != nil:
		in.assembled = append(raftgroup.TakeOpsFor(len(old)+rest), old...)
		raftgroup.GiveOps(old)
	default: // slices.Grow would clear the new room in one step, for which a garbage collection makes the process wait.
		in.assembled = append(make([]byte, 0, len(old)+min(step, rest)), old...)
	}
}

// holdContent adds the memory of the partly received publish to the connection's held memory.
func (p *Publisher) holdContent() {
	in := &p.incoming
	used := cap(in.properties) + cap(in.assembled) + in.RouteBytes
	if used > smallContent && used != in.held {
		p.parts.holding.addPartial(used - in.held)
		in.held = used
	}
}

// releaseHeld releases the held memory of a publish that is complete or dropped.
func (p *Publisher) releaseHeld() {
	in := &p.incoming
	if in.held > 0 {
		p.parts.holding.removePartial(in.held)
		in.held = 0
	}
	if in.large > 0 {
		p.parts.holding.freeContents(in.large, in.reserved)
		in.large = 0
	}
}

// endContent makes the channel ready for the next request.
func (p *Publisher) endContent() {
	p.releaseHeld()
	in := &p.incoming
	properties, producer := in.properties, in.Options.Producer[:0]
	*in = incoming{}
	in.Options.Producer = producer
	if cap(properties) <= smallContent {
		in.properties = properties
	}
}

// dropContent discards the partly received publish.
func (p *Publisher) dropContent() {
	p.releaseHeld()
	p.incoming = incoming{}
}
