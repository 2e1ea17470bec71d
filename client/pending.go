package client

import (
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// pending tracks a message from Publish until it ends, that is, until it has a result.
type pending struct {
	message  Message
	sequence int64
	since    time.Time // when the publish call began
	// observed is the callback through which the Observer receives the result.
	observed func(error)
	// done signals the result to Publish, which then puts this record back in the pool. The channel
	// is nil for asynchronous publishes, which use the promise instead.
	done    chan struct{}
	promise promise
	call    *call // set if the message is the request of a Call

	// The producer's mutex guards the following fields until the message has ended.
	confirmation *amqp091.DeferredConfirmation // nil until the message is sent
	sent         bool                          // true if the message was sent at least once, perhaps on an earlier connection
	ended        bool
	err          error           // the result; set when the message ends
	returned     *amqp091.Return // set if the broker has returned the message, or has said that it is a duplicate
	duplicate    bool            // the broker has confirmed the message as a duplicate of another one
	gone         bool            // true if only the caller of Publish still refers to the record
	generation   *generation
	// nacks counts the nacks that arrived promptly (see promptNack). retryAt is the earliest time for
	// the next retry after a nack. The field "again" holds the time of the previous such retry.
	nacks          int
	retryAt, again time.Time
}

// refuse ends an asynchronous publish that the producer has not accepted. No other goroutine knows the record yet.
func (r *pending) refuse(err error) {
	r.message = Message{}
	r.ended, r.err = true, err
	r.promise.resolve()
}

// settled reports whether the broker has confirmed or nacked the message, or the connection is
// gone.
func (r *pending) settled() bool {
	select {
	case <-r.confirmation.Done():
		return true
	default:
		return false
	}
}

// deque is a ring buffer of messages. Slots in the middle may be nil.
type deque struct {
	ring  []*pending // its length is a power of two
	first int
	len   int
}

func (d *deque) at(i int) *pending { return d.ring[(d.first+i)&(len(d.ring)-1)] }

func (d *deque) set(i int, r *pending) { d.ring[(d.first+i)&(len(d.ring)-1)] = r }

func (d *deque) push(r *pending) {
	if d.len == len(d.ring) {
		d.grow()
	}
	d.ring[(d.first+d.len)&(len(d.ring)-1)] = r
	d.len++
}

// pushFront puts a message before all others.
func (d *deque) pushFront(r *pending) {
	if d.len == len(d.ring) {
		d.grow()
	}
	d.first = (d.first - 1) & (len(d.ring) - 1)
	d.ring[d.first] = r
	d.len++
}

// insert adds a message in order of sequence number. It takes O(1) if the message belongs at the
// back, and otherwise O(number of messages before it).
func (d *deque) insert(r *pending) {
	for d.len > 0 && d.at(d.len-1) == nil {
		d.len--
	}
	if d.len == 0 || d.at(d.len-1).sequence < r.sequence {
		d.push(r)
		return
	}
	d.pushFront(r)
	for i := 1; i < d.len; i++ {
		other := d.at(i)
		if other != nil && other.sequence > r.sequence {
			return
		}
		d.set(i-1, other)
		d.set(i, r)
	}
}

// oldest returns the lowest sequence number among the messages that have not ended, or 0 if there
// are none. O(n).
func (d *deque) oldest() int64 {
	for i := range d.len {
		if r := d.at(i); r != nil && !r.ended {
			return r.sequence
		}
	}
	return 0
}

func (d *deque) grow() {
	ring := make([]*pending, max(16, 2*len(d.ring)))
	for i := range d.len {
		ring[i] = d.at(i)
	}
	d.ring, d.first = ring, 0
}

// compact removes the nil slots. O(n).
func (d *deque) compact() {
	for range d.len {
		if r := d.pop(); r != nil {
			d.push(r)
		}
	}
}

func (d *deque) pop() *pending {
	r := d.at(0)
	d.set(0, nil)
	d.first = (d.first + 1) & (len(d.ring) - 1)
	d.len--
	return r
}

// remove takes a message out of the deque at any position, and reports whether the message was
// there. O(n).
func (d *deque) remove(r *pending) bool {
	for i := range d.len {
		if d.at(i) != r {
			continue
		}
		for ; i > 0; i-- {
			d.set(i, d.at(i-1))
		}
		d.pop()
		return true
	}
	return false
}
