package backbone

import (
	"sync"
	"sync/atomic"
	"time"
)

type laneState uint8

const (
	laneDown    laneState = iota // the peer is down
	laneOpening                  // a new generation is announced and not acked yet
	laneOpen
)

// outLane is the sending end of a lane.
type outLane struct {
	state        laneState
	awaitsReopen bool      // the lane broke, and the owner has not called Reopen yet
	epoch        uint64    // the peer's epoch (the id of its process), while the peer is up
	closed       time.Time // when the lane entered laneOpening; not reset if a generation fails to open

	// A generation of a lane lasts until the lane breaks. These fields describe the current generation.
	generation uint32
	used       bool   // whether any message was accepted
	accepted   uint64 // number of the last frame that was accepted
	written    uint64 // number of the last frame that went to the writer
	sent       uint64 // payload bytes that went to the writer
	received   uint64 // payload bytes that have arrived. Invariant: received <= sent
	cost       int64  // total cost of the accepted messages; a message costs its length plus messageCost
	consumed   int64  // cost of the messages that the receiver has consumed; negative while earlier generations have unconsumed messages
	largeEnd   int64  // the value of "cost" after the latest large message, until that is consumed; otherwise 0
	queue      fifo[*frame]
	pace       pace

	writableDue bool      // a sender got ErrFull, so Handler.LaneWritable must be called later
	progress    time.Time // when an ack last reported progress, or when the sender began to wait for an ack
	heard       time.Time // when an ack last came
}

// outgoing holds the sending ends of all lanes of one traffic class.
type outgoing struct {
	class      Class
	b          *Backbone
	w          *writer
	holdBroken bool
	large      atomic.Uint64 // has bit n while the lane to broker n has a largeEnd; changes under mu
	mu         struct {
		sync.Mutex
		links      []outLane // by broker number
		generation uint32    // the most recently assigned generation
	}
}

func newOutgoing(b *Backbone, c Class, w *writer, hold bool) *outgoing {
	o := &outgoing{class: c, b: b, w: w, holdBroken: hold}
	o.mu.links = make([]outLane, maxBrokers)
	return o
}

// admit returns nil if a lane can accept a message of this cost now, and otherwise the reason.
// REQUIRES: mu held.
func (o *outgoing) admit(n uint8, cost int64) error {
	l := &o.mu.links[n]
	waiting, window := l.cost-l.consumed, int64(o.b.config.Window)
	switch {
	case l.state == laneDown, o.b.epochs[n].Load() == 0:
		return ErrDown
	case l.awaitsReopen:
		return ErrHeld
	case l.state == laneOpening || (waiting > 0 && waiting+min(cost, window*3/4) > window):
		l.writableDue = true
		return ErrFull
	}
	return nil
}

// mayWrite reports whether a frame may be written at once. A lane's frames are written
// in the order of their numbers. REQUIRES: mu held.
func (o *outgoing) mayWrite(l *outLane, f *frame) bool {
	return l.state == laneOpen && l.queue.len() == 0 && o.takeRoom(l, f)
}

// send gives one message to several lanes; see Backbone.SendLane. Copying the payload costs O(bytes),
// so send makes the copy before it takes the lock.
func (o *outgoing) send(to []uint8, total int, payload [][]byte) error {
	cost := int64(total + messageCost)
	if refusals := o.refusals(to, cost); len(refusals) == len(to) {
		return &SendError{Refusals: refusals}
	}
	room := dataHeaderSize(len(to))
	frames := gather(make([]*frame, 0, 8), payload, total, min(o.b.frameSize(room), o.b.config.Part), publishRoom+room)

	o.mu.Lock()
	taken, refusals := o.accept(to, cost)
	o.commit(taken, total, frames)
	o.mu.Unlock()
	if refusals != nil {
		return &SendError{Refusals: refusals}
	}
	return nil
}

// refusals returns the refusals of the lanes that can't accept a message now. It reserves nothing.
func (o *outgoing) refusals(to []uint8, cost int64) []Refusal {
	o.mu.Lock()
	defer o.mu.Unlock()
	var refusals []Refusal
	for _, n := range to {
		if err := o.admit(n, cost); err != nil {
			refusals = append(refusals, Refusal{o.b.name(n), err})
		}
	}
	return refusals
}

// accept adds the message's cost to each lane that can accept the message. REQUIRES: mu held.
func (o *outgoing) accept(to []uint8, cost int64) (taken []uint8, refusals []Refusal) {
	taken = make([]uint8, 0, len(to))
	for _, n := range to {
		l := &o.mu.links[n]
		if err := o.admit(n, cost); err != nil {
			refusals = append(refusals, Refusal{o.b.name(n), err})
			continue
		}
		l.used = true
		l.cost += cost
		if cost > int64(o.b.config.Window/4) {
			l.largeEnd = l.cost
			o.large.Or(1 << n)
		}
		taken = append(taken, n)
	}
	return taken, refusals
}

// commit numbers the frames. It writes each frame at once, with a single NATS publish, to all lanes
// that are ready for it, and queues the frame for the other lanes. REQUIRES: mu held.
func (o *outgoing) commit(taken []uint8, total int, frames []*frame) {
	header := make([]byte, 0, 128)
	targets := make([]target, 0, len(taken))
	offset := 0
	for _, f := range frames {
		if len(taken) == 0 {
			f.release()
			continue
		}
		targets = targets[:0]
		var now uint64 // bit set of the brokers to which the frame is written at once
		queued := 0
		for _, n := range taken {
			l := &o.mu.links[n]
			l.accepted++
			targets = append(targets, target{recipient: n, generation: l.generation, number: l.accepted})
			if o.mayWrite(l, f) {
				now |= 1 << n
			} else {
				queued++
			}
		}
		f.setHeader(appendData(header[:0], o.b.head(kindData), uint32(total), uint32(offset), targets))
		offset += f.payload
		refs := queued
		if now != 0 {
			refs++
		}
		f.refs.Store(int32(refs))
		for _, n := range taken {
			l := &o.mu.links[n]
			if now&(1<<n) != 0 {
				o.countWritten(l, f)
			} else {
				l.queue.push(f)
			}
		}
		if now != 0 {
			o.w.ordered(item{subject: o.b.subject(o.class, now), to: now, bytes: f.bytes, frame: f})
		}
	}
}

// countWritten counts a frame that goes to the writer. REQUIRES: mu held.
func (o *outgoing) countWritten(l *outLane, f *frame) {
	if l.sent == l.received {
		l.progress = time.Now()
	}
	l.written++
	l.sent += uint64(f.payload)
}

// writeQueued writes the queued frames that may be written now. REQUIRES: mu held.
func (o *outgoing) writeQueued(n uint8, l *outLane) {
	for l.state == laneOpen && l.queue.len() > 0 {
		f := l.queue.head()
		if !o.takeRoom(l, f) {
			return
		}
		l.queue.pop()
		o.countWritten(l, f)
		o.w.ordered(item{subject: o.b.subject(o.class, 1<<n), to: 1 << n, bytes: f.bytes, frame: f})
	}
}

// ack handles an ack, in which a receiver reports how much it has received and consumed.
func (o *outgoing) ack(from uint8, epoch uint64, c control, now time.Time) {
	o.mu.Lock()
	l := &o.mu.links[from]
	if l.state == laneDown || l.epoch != epoch || l.generation != c.generation || c.received > l.sent {
		o.mu.Unlock()
		return
	}
	if l.state == laneOpening {
		l.state, l.consumed, l.progress = laneOpen, c.consumed, now
	}
	if c.received > l.received {
		l.received, l.progress = c.received, now
	}
	l.heard = now
	l.consumed = max(l.consumed, c.consumed)
	if l.largeEnd > 0 && l.consumed >= l.largeEnd {
		l.largeEnd = 0
		o.large.And(^(1 << from))
	}
	o.writeQueued(from, l)
	writable := o.b.epochs[from].Load() != 0 && o.takeWritable(l)
	o.mu.Unlock()
	if writable {
		o.b.config.Handler.LaneWritable(o.class, o.b.name(from))
	}
}

// newGeneration ends a lane's generation and begins the next. It returns true if the caller must
// report LaneBroken. REQUIRES: mu held.
func (o *outgoing) newGeneration(n uint8, state laneState, epoch uint64) (tell bool) {
	l := &o.mu.links[n]
	tell = l.used
	for l.queue.len() > 0 {
		l.queue.pop().release()
	}
	o.large.And(^(1 << n))
	o.mu.generation++
	closed := time.Now()
	if l.state == laneOpening {
		closed = l.closed
	}
	*l = outLane{
		closed: closed,
		state:  state, epoch: epoch, generation: o.mu.generation,
		awaitsReopen: l.awaitsReopen || (tell && o.holdBroken), writableDue: l.writableDue,
	}
	o.setPace(n, l, time.Now())
	if state == laneOpening {
		o.sendOpen(n, l)
	}
	return tell
}

// sendOpen asks the receiver to open this generation. REQUIRES: mu held.
func (o *outgoing) sendOpen(n uint8, l *outLane) {
	o.request(n, kindOpen, control{yours: l.epoch, generation: l.generation})
}

// request writes a control frame after the data written so far. If the receiver is not connected,
// NATS replies at once with an error (see conn.noResponders).
func (o *outgoing) request(n uint8, k kind, c control) {
	o.w.ordered(item{
		subject: o.b.subject(o.class, 1<<n), to: 1 << n, reply: o.b.noRespondersReply(o.class, n),
		bytes: appendControl(nil, o.b.head(k), c),
	})
}

// up is called when a peer has come up, and opens the lane to that peer. outgoing.down closes the lane.
func (o *outgoing) up(n uint8, epoch uint64) { o.restart(n, laneOpening, epoch) }
func (o *outgoing) down(n uint8)             { o.restart(n, laneDown, 0) }

// forget frees the lane state of a broker that has left. REQUIRES: the lane is down.
func (o *outgoing) forget(n uint8) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.links[n] = outLane{}
}

func (o *outgoing) restart(n uint8, state laneState, epoch uint64) {
	o.mu.Lock()
	tell := o.newGeneration(n, state, epoch)
	o.mu.Unlock()
	if tell {
		o.broken(n, "the peer is down")
	}
}

// lost ends the given generation of an open lane. Generation 0 matches any generation.
func (o *outgoing) lost(n uint8, generation uint32, why string) {
	o.mu.Lock()
	l := &o.mu.links[n]
	if l.state != laneOpen || (generation != 0 && l.generation != generation) {
		o.mu.Unlock()
		return
	}
	tell := o.newGeneration(n, laneOpening, l.epoch)
	o.mu.Unlock()
	if tell {
		o.broken(n, why)
	}
}

// lostAll ends the generations of all open lanes.
func (o *outgoing) lostAll(why string) {
	for _, n := range o.b.roster().others {
		o.lost(n, 0, why)
	}
}

func (o *outgoing) broken(n uint8, why string) {
	o.b.config.Logger.Info("a connection between brokers was reset",
		"class", o.class.String(), "to", o.b.name(n), "because", why)
	o.b.config.Handler.LaneBroken(o.class, o.b.name(n))
}

// reopen lets a broken lane take messages again.
func (o *outgoing) reopen(n uint8) {
	o.mu.Lock()
	l := &o.mu.links[n]
	l.awaitsReopen = false
	writable := l.state == laneOpen && o.takeWritable(l)
	o.mu.Unlock()
	if writable {
		o.b.config.Handler.LaneWritable(o.class, o.b.name(n))
	}
}

// takeWritable reports whether Handler.LaneWritable must be called now. After the lane has refused a
// message, takeWritable returns true once, as soon as half of the window is free. REQUIRES: mu held.
func (o *outgoing) takeWritable(l *outLane) bool {
	owes := l.writableDue && !l.awaitsReopen && l.cost-l.consumed <= int64(o.b.config.Window/2)
	if owes {
		l.writableDue = false
	}
	return owes
}

// Timeouts of the sender.
const (
	probeAfter  = 125 * time.Millisecond // probe if acks show no progress for this long; receivers ack every helloEvery
	creditAfter = 500 * time.Millisecond // probe if messages are unconsumed and no ack arrives for this long
	idleAfter   = 2 * time.Second        // probe an idle lane after this long, because it may be dead
	// lostFactor multiplies Config.Silence. If probes go unanswered for that long, the generation ends.
	lostFactor = 2
)

// awaitedAcks holds the sets of peers from which one class awaits an ack. They have bit n for broker n.
type awaitedAcks struct {
	opening uint64 // for an "open" frame
	unacked uint64 // for data
	overdue uint64 // for data, for longer than membership.patience
}

// tick resends the "open" frames that are not acked yet, and probes receivers that do not ack. It
// ends a lane's generation if the probes go unanswered for too long. The argument "late" is how long
// this process was paused since the last tick, if at all; that time does not count toward timeouts.
func (o *outgoing) tick(now time.Time, late, patience time.Duration) (awaited awaitedAcks) {
	var lost []uint8
	lostAfter := lostFactor * o.b.config.Silence
	o.mu.Lock()
	for _, n := range o.b.roster().others {
		l := &o.mu.links[n]
		if late > 0 {
			l.progress, l.heard, l.closed = l.progress.Add(late), l.heard.Add(late), l.closed.Add(late)
		}
		o.setPace(n, l, now)
		o.writeQueued(n, l)
		unacked := l.sent > l.received
		awaited.unacked = withBit(awaited.unacked, n, unacked)
		awaited.overdue = withBit(awaited.overdue, n, unacked && now.Sub(l.progress) > patience)
		switch {
		case l.state == laneOpening:
			awaited.opening |= 1 << n
			o.sendOpen(n, l)
		case l.state != laneOpen:
		case !unacked && l.cost <= l.consumed && o.b.isQuiet(n):
			l.heard = now // A dead lane shows at its next use, or when the server's pings close its route.
		case unacked && now.Sub(l.progress) > lostAfter, now.Sub(l.heard) > idleAfter+lostAfter:
			lost = append(lost, n)
		case unacked && now.Sub(l.progress) > probeAfter,
			l.cost > l.consumed && now.Sub(l.heard) > creditAfter,
			now.Sub(l.heard) > idleAfter:
			o.probe(n, l)
		}
	}
	o.mu.Unlock()
	for _, n := range lost {
		o.lost(n, 0, "nothing was acked")
	}
	return awaited
}

// closedFor returns how long a lane has been trying to open, and whether it is still trying.
func (o *outgoing) closedFor(n uint8, now time.Time) (time.Duration, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	l := &o.mu.links[n]
	return now.Sub(l.closed), l.state == laneOpening
}

// REQUIRES: mu held.
func (o *outgoing) probe(n uint8, l *outLane) {
	o.request(n, kindProbe, control{yours: l.epoch, generation: l.generation, number: l.written})
}

func (o *outgoing) probeIfOpen(n uint8) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if l := &o.mu.links[n]; l.state == laneOpen {
		o.probe(n, l)
	}
}
