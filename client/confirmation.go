package client

import (
	"cmp"
	"context"
	"sync/atomic"
)

// Confirmation is the future result of an asynchronous publish.
// The zero value is done, with the error ErrNotSent.
type Confirmation struct{ record *pending }

// unpublished is the record of the zero Confirmation.
var unpublished = func() *pending {
	r := new(pending)
	r.refuse(ErrNotSent)
	return r
}()

func (c Confirmation) pending() *pending { return cmp.Or(c.record, unpublished) }

// Done returns a channel that is closed when the result is known.
func (c Confirmation) Done() <-chan struct{} { return c.pending().promise.done() }

// Err returns the error that Publish would have returned, or nil for a confirmed message. It also
// returns nil until the channel from Done is closed.
func (c Confirmation) Err() error {
	if r := c.pending(); r.promise.kept() {
		return r.err
	}
	return nil
}

// Wait waits for the result and returns Err. If ctx ends first, Wait returns ctx's cause; the
// publish itself continues.
func (c Confirmation) Wait(ctx context.Context) error {
	r := c.pending()
	if r.promise.kept() {
		return r.err
	}
	select {
	case <-r.promise.done():
		return r.err
	case <-ctx.Done():
		return causeOf(ctx)
	}
}

// Duplicate reports whether the message is confirmed, and all its queues have dropped it because they know its
// deduplication key. True is certain. False is not: the broker can't tell while a queue changes its leader, or at an ack
// quorum below the majority. RabbitMQ, and MirrorMQ before 0.8.0, never tell.
func (c Confirmation) Duplicate() bool {
	r := c.pending()
	return r.promise.kept() && r.duplicate
}

// promise signals that a message has its result. A resolved promise is called "kept". A promise
// allocates its channel only when a caller waits, because most callers ask for the result only
// after it has arrived.
type promise struct{ channel atomic.Pointer[chan struct{}] }

// keptChannel is a closed channel that all kept promises share.
var keptChannel = func() *chan struct{} {
	c := make(chan struct{})
	close(c)
	return &c
}()

// done returns a channel that is closed when the promise is kept.
func (p *promise) done() <-chan struct{} {
	if c := p.channel.Load(); c != nil {
		return *c
	}
	c := make(chan struct{})
	if p.channel.CompareAndSwap(nil, &c) {
		return c
	}
	return *p.channel.Load()
}

// resolve marks the promise as kept; call it only once. A goroutine that sees that the promise is
// kept also sees all writes that were made before this call.
func (p *promise) resolve() {
	if c := p.channel.Swap(keptChannel); c != nil {
		close(*c)
	}
}

func (p *promise) kept() bool { return p.channel.Load() == keptChannel }

// recordsAhead is the number of publish records that are allocated at once, as one block. A
// Confirmation keeps all records of its block in memory, but not their messages.
const recordsAhead = 32

// block holds the unused records of one allocation.
type block struct{ records []pending }

// newRecord returns a record for m that reports its result through a promise.
func (p *Producer) newRecord(m *Message) *pending {
	b := p.blocks.Get().(*block)
	if len(b.records) == 0 {
		b.records = make([]pending, recordsAhead)
	}
	r := &b.records[0]
	b.records = b.records[1:]
	p.blocks.Put(b)
	r.message = *m
	return r
}
