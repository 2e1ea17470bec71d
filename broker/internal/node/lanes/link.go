package lanes

import (
	"bytes"
	"errors"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/backbone"
)

const (
	// GatewayWindow is the flow control window, in bytes, of the gateway lane between two brokers.
	// Submissions and bodies may fill bulkShare bytes of the window. The rest is reserved for
	// messages that must not wait behind them, mainly answers.
	GatewayWindow = 16 << 20
	bulkShare     = GatewayWindow / 2
	// maxQueuedBytes bounds the queue of a full lane. The queue holds answers, deliveries and calls,
	// which are small and already limited at their source.
	maxQueuedBytes = 32 << 20
)

// link is the sending end of the lane that carries gateway and leader messages to another broker.
// Messages are queued while the lane is full. The type has nothing to do with shovels or federation links.
type link struct {
	mu          sync.Mutex
	queue       [][]byte
	queuedBytes int
	// The method write reuses these arrays for the slices that it passes to Backbone.SendLane. Slice literals would
	// cost two allocations for each message.
	to     [1]string
	pieces [1][]byte
	// announcing is held during Lanes.TellLatest, so that this broker's statuses are sent in order.
	announcing sync.Mutex
}

var encodeBuffers = sync.Pool{New: func() any { return new([]byte) }}

// sendPooled sends the content of a buffer from encodeBuffers, and returns the buffer to that pool unless the
// buffer has grown too large.
func (l *link) sendPooled(b Backbone, to string, buffer *[]byte) bool {
	sent := l.send(b, to, *buffer)
	if cap(*buffer) <= raftgroup.MaxPooledOps {
		encodeBuffers.Put(buffer)
	}
	return sent
}

// send sends a message, or queues a copy if the lane is full or earlier messages still wait. It returns false if it
// drops the message, because the lane is broken or the queue is full.
func (l *link) send(b Backbone, to string, payload []byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 {
		err := l.write(b, to, payload)
		if !errors.Is(err, backbone.ErrFull) {
			return err == nil
		}
	}
	if l.queuedBytes > 0 && l.queuedBytes+len(payload) > maxQueuedBytes { // An empty queue takes a message of any size.
		return false
	}
	l.queue = append(l.queue, bytes.Clone(payload))
	l.queuedBytes += len(payload)
	return true
}

// write hands one message to the backbone. REQUIRES: mu held.
func (l *link) write(b Backbone, to string, payload []byte) error {
	l.to[0], l.pieces[0] = to, payload
	defer clear(l.pieces[:])
	return b.SendLane(backbone.Gateway, l.to[:], l.pieces[:]...)
}

// drain sends queued messages while the lane has room, and reports whether the queue is empty. If
// it is not, the backbone will call LaneWritable again.
func (l *link) drain(b Backbone, to string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.queue) > 0 {
		if l.write(b, to, l.queue[0]) != nil {
			return false
		}
		l.queuedBytes -= len(l.queue[0])
		l.queue[0] = nil
		l.queue = l.queue[1:]
	}
	l.queue = nil
	return true
}

// clear drops the queue of a broken lane. The gateways on both sides will resume their sessions.
func (l *link) clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queue, l.queuedBytes = nil, 0
}
