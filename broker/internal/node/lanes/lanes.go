package lanes

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Lanes owns the running backbone, and this broker's sending ends of the gateway lanes. It is safe for concurrent use.
type Lanes struct {
	startsAlone bool
	started     atomic.Pointer[Backbone]    // nil until Use
	senders     base.Table[string, *sender] // the sending ends, by the receiving broker's name
	room        base.Signal                 // see NextRoom

	mu struct {
		sync.Mutex
		// refusals records the gateways that missed a message from a leader, and must be asked to resume their
		// sessions. The keys are the gateway's broker and then the group. The value is the leader's term.
		refusals map[string]map[entry.GroupID]uint64
	}
}

// New returns lanes that reach no broker until Use is called. startsAlone is true for a standalone broker.
func New(startsAlone bool) *Lanes {
	l := &Lanes{startsAlone: startsAlone}
	l.mu.refusals = make(map[string]map[entry.GroupID]uint64)
	return l
}

// Use sends all further messages through a backbone that has started.
func (l *Lanes) Use(b Backbone) { l.started.Store(&b) }

// Add creates the sending end of the lane to a broker, unless it exists. It must not be called concurrently.
func (l *Lanes) Add(name string) {
	if l.senders.Get(name) == nil {
		l.senders.Put(name, &sender{})
	}
}

// Backbone returns the running backbone, or a placeholder that reaches no broker.
func (l *Lanes) Backbone() Backbone {
	if b := l.started.Load(); b != nil {
		return *b
	}
	return noBackbone{}
}

// Alone reports whether this broker is standalone: it has no backbone yet, so no other broker can
// reach it.
func (l *Lanes) Alone() bool { return l.startsAlone && l.started.Load() == nil }

// SendTo sends a gateway's or leader's message, in order. The direction is gateway.ToLeader or gateway.ToGateway.
//
// SendTo returns false if the message was dropped because the lane is broken or its queue is full. In that case the
// stream of messages has a gap. It also returns false if the recipient is no member, such as "" for an unknown
// leader.
func (l *Lanes) SendTo(to string, direction byte, m groupmsg.Message) bool {
	s := l.senders.Get(to)
	if s == nil {
		return false
	}
	buffer := encodeBuffers.Get().(*[]byte)
	around, at, bulk := m.AppendAround(append((*buffer)[:0], direction))
	*buffer = around
	defer giveBuffer(buffer)
	return s.send(l.Backbone(), to, pieces{around[:at], bulk, around[at:]})
}

// Tell is like SendTo, for a message that concerns no group.
func (l *Lanes) Tell(to string, m peermsg.Message) bool {
	s := l.senders.Get(to)
	if s == nil {
		return false
	}
	buffer := encodeBuffers.Get().(*[]byte)
	// Every message on this lane begins with a direction. A message of package peermsg always has ToGateway there,
	// although it is not meant for a gateway. The receiver recognizes it with peermsg.Is.
	*buffer = peermsg.Append(append((*buffer)[:0], gateway.ToGateway), m)
	defer giveBuffer(buffer)
	return s.send(l.Backbone(), to, pieces{*buffer})
}

// TellLatest sends the status that the callback returns. The receiver keeps the last status that arrives, so an
// older one must not overtake a newer one. One lock therefore covers the callback and the sending. REQUIRES: Add
// was called for the recipient.
func (l *Lanes) TellLatest(to string, current func() peermsg.Status) {
	announcing := &l.senders.Get(to).announcing
	announcing.Lock()
	defer announcing.Unlock()
	l.Tell(to, current())
}

// Drain sends the queued messages for a broker while its lane has room. It reports whether all were sent.
func (l *Lanes) Drain(to string) bool { return l.senders.Get(to).drain(l.Backbone(), to) }

// Clear drops the queued messages for a broker whose lane has broken.
func (l *Lanes) Clear(to string) { l.senders.Get(to).clear() }

// HasRoom reports whether the lane to a broker can take the given number of bytes of bulk data now. Bulk data are a
// gateway's submissions, and message bodies. If the lane can't, the backbone calls its handler's LaneWritable once the
// receiver has freed enough of the lane's flow control window.
func (l *Lanes) HasRoom(to string, size int) bool {
	s := l.senders.Get(to)
	if s == nil {
		return true // SendTo will fail.
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// Bulk data may fill only bulkShare bytes of the window, so that answers always fit in. Writable knows only the
	// whole window, so ask it for the size plus the reserved part.
	return len(s.queue) == 0 && l.Backbone().Writable(backbone.Gateway, to, size+Window-bulkShare)
}

// NextRoom returns a channel that is closed when a full lane may have room again, or has broken.
func (l *Lanes) NextRoom() <-chan struct{} { return l.room.Next() }

// NoteRoom wakes the goroutines that wait for NextRoom.
func (l *Lanes) NoteRoom() { l.room.Notify() }

// SendTransfer sends one message on the lane for checkpoint transfers. It implements snapshot.Peers.
func (l *Lanes) SendTransfer(to string, pieces ...[]byte) error {
	return l.Backbone().SendLane(backbone.Transfer, []string{to}, pieces...)
}

// TransferConsumed frees the room that a handled message took in the transfer lane's window. It implements
// snapshot.Peers.
func (l *Lanes) TransferConsumed(from string, bytes int) {
	l.Backbone().Consumed(backbone.Transfer, from, bytes)
}

// AskConnected puts a question to all brokers that have connected to this one, even those that are not in this broker's
// member list.
func (l *Lanes) AskConnected(ctx context.Context, q backbone.Question) error {
	return l.Backbone().AskConnected(ctx, q)
}
