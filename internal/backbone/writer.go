package backbone

import (
	"runtime"
	"sync"
)

// Limits of the send queues of one traffic class. Data frames have a separate limit: Config.Transit
// per lane.
const (
	maxControls      = 4096
	maxDatagrams     = 4096
	maxDatagramBytes = 8 * mebibyte
	writeBurst       = 256 << 10 // data bytes written between checks for control frames
)

// item is one NATS message to publish. If it has no subject, its bytes are written unchanged, as
// part of the client protocol.
type item struct {
	subject, reply string
	to             uint64 // the set of recipients, if another way than the subject may reach them: see detour.go and mark.go
	bytes          []byte
	frame          *frame // set for a data frame; the frame owns the item's bytes
	datagram       bool
	isReply        bool // it answers a request
}

// writer publishes the messages of one traffic class on its own goroutine. A publish may block on the
// embedded server, but Send and SendLane must never block. Control frames overtake data. Otherwise a
// lane that is full in one direction would delay the credit that the other direction needs to send.
type writer struct {
	publish func(item)
	flush   func() // called after each burst of publishes
	// gathers makes the writer yield before it takes its items. Go runs a woken goroutine next, so each message would
	// otherwise get a packet of its own, although other goroutines are ready to add theirs.
	gathers bool
	wake    chan struct{}
	done    chan struct{}
	mu      struct {
		sync.Mutex
		closed        bool
		controls      fifo[item]
		data          fifo[item]
		datagrams     int
		datagramBytes int
	}
}

func newWriter(publish func(item), flush func()) *writer {
	return &writer{publish: publish, flush: flush, wake: make(chan struct{}, 1), done: make(chan struct{})}
}

func (w *writer) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// control queues a small message in front of all data. It drops the message if the queue is full or
// closed.
func (w *writer) control(i item) {
	w.mu.Lock()
	ok := !w.mu.closed && w.mu.controls.len() < maxControls
	if ok {
		w.mu.controls.push(i)
	}
	w.mu.Unlock()
	if ok {
		w.signal()
	}
}

// datagram queues a datagram. If the queue is full or closed, it drops the datagram and returns false.
func (w *writer) datagram(i item) bool {
	w.mu.Lock()
	ok := !w.mu.closed && w.mu.datagrams < maxDatagrams && w.mu.datagramBytes+len(i.bytes) <= maxDatagramBytes
	if ok {
		i.datagram = true
		w.mu.datagrams++
		w.mu.datagramBytes += len(i.bytes)
		w.mu.data.push(i)
	}
	w.mu.Unlock()
	if ok {
		w.signal()
	}
	return ok
}

// ordered queues a data frame, or a control frame that must not overtake data.
func (w *writer) ordered(i item) {
	w.mu.Lock()
	closed := w.mu.closed
	if !closed {
		w.mu.data.push(i)
	}
	w.mu.Unlock()
	switch {
	case !closed:
		w.signal()
	case i.frame != nil:
		i.frame.release()
	}
}

// run publishes until close is called.
func (w *writer) run() {
	defer close(w.done)
	var burst []item
	for range w.wake {
		if w.gathers {
			runtime.Gosched()
		}
		for {
			var closed bool
			if burst, closed = w.take(burst[:0]); closed {
				return
			}
			if len(burst) == 0 {
				break
			}
			for k, i := range burst {
				w.publish(i)
				if i.frame != nil {
					i.frame.release()
				}
				burst[k] = item{}
			}
			w.flush()
		}
	}
}

// take removes the next items to publish from the queues, and appends them to the given slice.
func (w *writer) take(burst []item) (_ []item, closed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.mu.controls.len() > 0 {
		burst = append(burst, w.mu.controls.pop())
	}
	for bytes := 0; w.mu.data.len() > 0 && bytes < writeBurst; {
		i := w.mu.data.pop()
		if i.datagram {
			w.mu.datagrams--
			w.mu.datagramBytes -= len(i.bytes)
		}
		bytes += len(i.bytes) + messageCost
		burst = append(burst, i)
	}
	return burst, w.mu.closed
}

// close drops the queued items and waits for run to end.
func (w *writer) close() {
	w.mu.Lock()
	w.mu.closed = true
	for w.mu.data.len() > 0 {
		if i := w.mu.data.pop(); i.frame != nil {
			i.frame.release()
		}
	}
	w.mu.Unlock()
	w.signal()
	<-w.done
}
