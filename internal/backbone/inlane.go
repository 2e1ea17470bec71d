package backbone

import (
	"sync"
)

// inLane is the receiving end of a lane. A generation is one unbroken sequence of numbered frames
// on the lane. After a lost frame, the sender opens a new generation.
type inLane struct {
	epoch      uint64 // the sender's epoch
	generation uint32 // 0 until the sender opens the first generation

	// State of the current generation. A message's cost is its length plus messageCost.
	next          uint64 // number of the next expected frame
	broken        bool   // a number was skipped: later frames are ignored
	received      uint64 // payload bytes received
	ackedReceived uint64 // the count of received bytes that the last ack reported
	consumed      int64  // total cost consumed; starts negative, by the cost that earlier generations left unconsumed
	ackedConsumed int64  // the consumed cost that the last ack reported
	partial       []byte // an incomplete message of several frames. Invariant: len < cap == its total size

	// These fields outlive a generation. They track the messages that were delivered to the backbone's
	// owner, and that the owner has not consumed yet.
	sizes      fifo[uint32]
	unconsumed int64 // total cost of these messages
	taken      int   // bytes already consumed from the oldest message
}

// incoming holds the receiving ends of the lanes of one traffic class. All frames arrive on one
// goroutine, so messages reach the handler in order without a lock.
type incoming struct {
	class Class
	b     *Backbone
	mu    struct {
		sync.Mutex
		links []inLane // by broker number
	}
}

func newIncoming(b *Backbone, c Class) *incoming {
	in := &incoming{class: c, b: b}
	in.mu.links = make([]inLane, maxBrokers)
	return in
}

// open begins a generation. If that generation has already begun, open only repeats the ack.
func (in *incoming) open(from uint8, epoch uint64, generation uint32) {
	in.mu.Lock()
	l := &in.mu.links[from]
	if l.epoch == epoch && generation < l.generation {
		in.mu.Unlock()
		return
	}
	reset := false
	if l.epoch != epoch || l.generation != generation {
		reset = l.generation != 0
		l.begin(epoch, generation)
	}
	in.sendAck(from, l)
	in.mu.Unlock()
	if reset {
		in.b.config.Handler.LaneReset(in.class, in.b.name(from))
	}
}

// begin starts a generation. A message of an earlier generation still counts against the sender's
// window until the backbone's owner has consumed that message.
func (l *inLane) begin(epoch uint64, generation uint32) {
	*l = inLane{
		epoch: epoch, generation: generation, next: 1, consumed: -l.unconsumed,
		sizes: l.sizes, unconsumed: l.unconsumed, taken: l.taken,
	}
}

// sendAck sends the received and consumed counts. REQUIRES: mu held.
func (in *incoming) sendAck(to uint8, l *inLane) {
	l.ackedReceived, l.ackedConsumed = l.received, l.consumed
	in.b.control(in.class, to, kindAck, control{yours: l.epoch, generation: l.generation, received: l.received, consumed: l.consumed})
}

// sendGap tells the sender that a generation has lost frames. REQUIRES: mu held.
func (in *incoming) sendGap(to uint8, epoch uint64, generation uint32) {
	in.b.control(in.class, to, kindGap, control{yours: epoch, generation: generation})
}

// data handles one data frame. If the frame completes a message, the handler gets that message.
func (in *incoming) data(from uint8, epoch uint64, b []byte) {
	d, payload, err := parseData(b)
	if err != nil {
		in.b.malformed(in.class, from)
		return
	}
	t, ours := d.target(in.b.self)
	if !ours {
		return
	}
	in.mu.Lock()
	message, complete := in.accept(from, epoch, t, d, payload)
	in.mu.Unlock()
	if complete {
		in.b.config.Handler.Message(in.class, in.b.name(from), message)
	}
}

// accept checks a frame's number and adds the frame to its message. REQUIRES: mu held.
func (in *incoming) accept(from uint8, epoch uint64, t target, d data, payload []byte) ([]byte, bool) {
	l := &in.mu.links[from]
	switch {
	case l.epoch != epoch || l.generation < t.generation || l.generation == 0:
		// The "open" frame of that generation was lost.
		in.sendGap(from, epoch, t.generation)
		return nil, false
	case l.generation > t.generation || l.broken:
		return nil, false
	case t.number != l.next:
		in.breakLane(from, l)
		return nil, false
	}
	if int(d.offset) != len(l.partial) || (len(l.partial) > 0 && cap(l.partial) != int(d.total)) ||
		uint64(d.total) > uint64(in.b.config.MaxMessage) {
		in.b.malformed(in.class, from)
		in.breakLane(from, l)
		return nil, false
	}
	l.next++
	l.received += uint64(len(payload))
	if l.received-l.ackedReceived >= uint64(in.b.config.Transit)/4 {
		in.sendAck(from, l)
	}
	if len(payload) < int(d.total) {
		if l.partial == nil {
			l.partial = make([]byte, 0, d.total)
		}
		l.partial = append(l.partial, payload...)
		if len(l.partial) < int(d.total) {
			return nil, false
		}
		payload, l.partial = l.partial, nil
	}
	l.sizes.push(uint32(len(payload)))
	l.unconsumed += int64(len(payload) + messageCost)
	return payload, true
}

// breakLink ends a generation in which a frame is missing. REQUIRES: mu held.
func (in *incoming) breakLane(from uint8, l *inLane) {
	l.broken, l.partial = true, nil
	in.sendGap(from, l.epoch, l.generation)
}

// probe answers whether all frames up to a number have arrived.
func (in *incoming) probe(from uint8, epoch uint64, c control) {
	in.mu.Lock()
	defer in.mu.Unlock()
	l := &in.mu.links[from]
	switch {
	case l.epoch != epoch || l.generation < c.generation || l.generation == 0:
		in.sendGap(from, epoch, c.generation)
	case l.generation > c.generation:
	case l.broken:
		in.sendGap(from, epoch, c.generation)
	case c.number >= l.next:
		in.breakLane(from, l)
	default:
		in.sendAck(from, l)
	}
}

// consumed records bytes that the owner has consumed. The bytes count toward the oldest messages
// first, including messages of earlier generations.
func (in *incoming) consumed(from uint8, bytes int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	l := &in.mu.links[from]
	l.taken += bytes
	for l.sizes.len() > 0 && int(l.sizes.head()) <= l.taken {
		size := int(l.sizes.pop())
		l.taken -= size
		l.unconsumed -= int64(size + messageCost)
		l.consumed += int64(size + messageCost)
	}
	if l.sizes.len() == 0 {
		l.taken = 0
	}
	if l.generation != 0 && !l.broken && l.consumed-l.ackedConsumed >= int64(in.b.config.Window/4) {
		in.sendAck(from, l)
	}
}

// down frees the unfinished message of a peer that is down.
func (in *incoming) down(from uint8) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.mu.links[from].partial = nil
	in.mu.links[from].broken = true
}

// forget frees the lane state of a broker that has left.
func (in *incoming) forget(n uint8) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.mu.links[n] = inLane{}
}

// tick sends the acks that were delayed because they covered few bytes. It is called every helloEvery.
func (in *incoming) tick() {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, n := range in.b.roster().others {
		if l := &in.mu.links[n]; l.generation != 0 && !l.broken && (l.received != l.ackedReceived || l.consumed != l.ackedConsumed) {
			in.sendAck(n, l)
		}
	}
}
