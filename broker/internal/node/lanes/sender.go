package lanes

import (
	"errors"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/backbone"
)

const (
	// Window is the flow control window, in bytes, of each lane between two brokers. In the gateway lane, submissions
	// and bodies may fill bulkShare bytes of it. The rest is reserved for messages that must not wait behind them,
	// mainly answers.
	Window    = 16 << 20
	bulkShare = Window / 2
	// maxQueuedBytes bounds the queue of a full lane. The queue holds answers, deliveries and calls,
	// which are small and already limited at their source.
	maxQueuedBytes = 32 << 20
)

// sender is the sending end of the lane that carries gateway and leader messages to another broker.
// Messages are queued while the lane is full.
type sender struct {
	mu          sync.Mutex
	queue       [][]byte
	queuedBytes int
	// The method write reuses these arrays for the slices that it passes to Backbone.SendLane. Slice literals would
	// cost two allocations for each message.
	to     [1]string
	pieces pieces
	// announcing is held during Lanes.TellLatest, so that this broker's statuses are sent in order.
	announcing sync.Mutex
}

var encodeBuffers = sync.Pool{New: func() any { return new([]byte) }}

// giveBuffer returns a buffer to encodeBuffers, unless it has grown too large.
func giveBuffer(buffer *[]byte) {
	if cap(*buffer) <= raftgroup.MaxPooledOps {
		encodeBuffers.Put(buffer)
	}
}

// pieces are the parts of one message. Some may be empty.
type pieces [3][]byte

// send sends a message, or queues a copy if the lane is full or earlier messages still wait. It returns false if it
// drops the message, because the lane is broken or the queue is full.
func (s *sender) send(b Backbone, to string, message pieces) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) == 0 {
		err := s.write(b, to, message)
		if !errors.Is(err, backbone.ErrFull) {
			return err == nil
		}
	}
	payload := slices.Concat(message[:]...)
	if s.queuedBytes > 0 && s.queuedBytes+len(payload) > maxQueuedBytes { // An empty queue takes a message of any size.
		return false
	}
	s.queue = append(s.queue, payload)
	s.queuedBytes += len(payload)
	return true
}

// write hands one message to the backbone. REQUIRES: mu held.
func (s *sender) write(b Backbone, to string, message pieces) error {
	s.to[0], s.pieces = to, message
	defer clear(s.pieces[:])
	return b.SendLane(backbone.Gateway, s.to[:], s.pieces[:]...)
}

// drain sends queued messages while the lane has room, and reports whether the queue is empty. If
// it is not, the backbone will call LaneWritable again.
func (s *sender) drain(b Backbone, to string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.queue) > 0 {
		if s.write(b, to, pieces{s.queue[0]}) != nil {
			return false
		}
		s.queuedBytes -= len(s.queue[0])
		s.queue[0] = nil
		s.queue = s.queue[1:]
	}
	s.queue = nil
	return true
}

// clear drops the queue of a broken lane. The gateways on both sides will resume their sessions.
func (s *sender) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue, s.queuedBytes = nil, 0
}
