package outbox

import "sync/atomic"

// The reader is the goroutine that handles the client's requests. To save a lock for each request, it calls
// AwaitReadable only while the flag checkRead is set. So each event that may require a pause sets that flag.

// maxUnreadConsumers is how many calls of CountUnreadConsumer pause the reader.
const maxUnreadConsumers = 8

// readerState holds the reasons for which the reader pauses, besides the size of the unread output.
type readerState struct {
	isBlocked       bool        // see SetBlocked; guarded by the lock
	unreadConsumers int         // see CountUnreadConsumer; guarded by the lock
	called          atomic.Bool // see CallReader
}

// AwaitReadable waits while reading is paused. Reading pauses while an alarm blocks the client, or
// while the client doesn't read its confirms and returned messages. AwaitReadable returns true if
// the client has disconnected meanwhile. The caller must then release the client's resources, report that with
// Released, and call AwaitReadable again.
func (o *Outbox[D, B]) AwaitReadable() (left bool) {
	o.Lock()
	defer o.Unlock()
	for !o.MustNotWait() && o.mustNotRead() && !o.reader.called.Load() {
		o.room.Wait()
	}
	left = o.client == clientLeft
	o.checkRead.Store(left) // Clear the flag, unless the caller must come back.
	return left
}

// mustNotRead reports whether reading must pause: see AwaitReadable. REQUIRES: the lock is held.
func (o *Outbox[D, B]) mustNotRead() bool {
	// The sum is all pending output but the deliveries: the part that is queued, and the part that is being written.
	isBehind := o.next.uncredited()+o.writer.unwritten > MaxControlBytes || o.reader.unreadConsumers >= maxUnreadConsumers
	return o.reader.isBlocked || isBehind
}

// SetBlocked says whether an alarm blocks the client. Normally the reader then pauses in AwaitReadable. With readsOn it
// goes on reading, because the protocol stops the publishes by itself. REQUIRES: the lock is held.
func (o *Outbox[D, B]) SetBlocked(blocked, readsOn bool) {
	o.reader.isBlocked = blocked && !readsOn
	if blocked {
		o.checkRead.Store(true)
	}
}

// checkUncredited asks the reader to check for back-pressure once half of MaxControlBytes is pending. Only
// uncredited output counts: all output but the deliveries, which their consumers' credit bounds. REQUIRES: the lock
// is held.
func (o *Outbox[D, B]) checkUncredited() {
	if o.next.uncredited() > MaxControlBytes/2 {
		o.checkRead.Store(true)
	}
}

// Unread returns the size in bytes of the confirms, returned messages and replies that the client has
// not yet received.
func (o *Outbox[D, B]) Unread() int {
	o.Lock()
	defer o.Unlock()
	return o.next.uncredited() + o.writer.unwritten
}

// CountUnreadConsumer limits the new consumers of a client that doesn't read its socket. Each consumer has its own
// credit, so ever more consumers would fill the memory with deliveries. The method counts a new consumer if the writer
// is still writing a batch. At maxUnreadConsumers, the reader pauses until that batch is written.
func (o *Outbox[D, B]) CountUnreadConsumer() {
	o.Lock()
	defer o.Unlock()
	if o.writer.writing {
		o.reader.unreadConsumers++
		o.checkRead.Store(true)
	}
}

// CallReader says that the reader has other work to do. AwaitReadable then returns at once, until the reader calls
// TakeCall.
func (o *Outbox[D, B]) CallReader() {
	o.reader.called.Store(true)
	o.Wake()
}

// TakeCall reports whether CallReader was called since the last TakeCall.
func (o *Outbox[D, B]) TakeCall() bool { return o.reader.called.Swap(false) }
