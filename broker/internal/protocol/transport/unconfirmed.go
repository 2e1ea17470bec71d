package transport

import (
	"cmp"
	"slices"
	"sync"
)

// Unconfirmed lists the publishes of one channel that have no answer yet. With each publish it keeps a value
// from which the protocol builds the answer, such as a packet id. A protocol answers a publish only when it takes
// that value out. So a client gets each answer once, and gets no acknowledgement before its message is stored.
//
// The reader adds the publishes, and the channel's messaging.Sink passes the confirms on. A confirm, whether an
// ack or a nack, names its publish by a tag. The channel counts its tags from 1, and this list counts along.
//
//   - Confirms come in any order, because the groups of different queues store at their own pace.
//   - A confirm with the flag "multiple" also covers all earlier publishes that have no confirm yet.
//   - A publish keeps its first confirm. So a nack stands, although a later multiple ack spans its tag.
//
// A protocol either answers each confirm at once, with Take, or in the order of the publishes, with TakeInOrder.
//
// The zero value is ready, and is safe for concurrent use. The callbacks run under the list's lock, and must not
// call the list.
type Unconfirmed[T any] struct {
	mu struct {
		sync.Mutex
		// The list is a slice, because a map would cost each message a hash. Invariant: the tags ascend.
		list    []publish[T]
		oldest  int    // the index of the first publish that is not taken, or len(list)
		left    int    // the number of publishes that are not taken
		lastTag uint64 // the tag of the latest publish
	}
}

// publish is an entry of Unconfirmed.
type publish[T any] struct {
	tag   uint64
	value T
	state publishState
}

// publishState only moves forward. Take goes straight from awaitsConfirm to taken.
type publishState uint8

const (
	awaitsConfirm publishState = iota
	acked                      // the message is stored, and its answer waits for an earlier one
	nacked                     // the message may not be stored, and its answer waits for an earlier one
	taken                      // the protocol has answered, and tidy will remove the entry
)

// maxIdleList bounds the entries for which an empty list keeps its memory. A steady publisher then
// allocates nothing, and an idle connection does not keep the memory of a burst.
const maxIdleList = 128

// Add keeps the value of the channel's next publish. Call it before that publish is complete, because the confirm
// may come at once.
//
// REQUIRES: Add is called once for each publish, and the channel publishes no more after a publish has failed.
// Otherwise the two counts of tags would differ, and a confirm would acknowledge another message than its own.
func (u *Unconfirmed[T]) Add(value T) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.lastTag++
	u.mu.left++
	u.mu.list = append(u.mu.list, publish[T]{tag: u.mu.lastTag, value: value})
}

// Take removes the publishes that a confirm covers, and passes their values to answer, the oldest first.
func (u *Unconfirmed[T]) Take(tag uint64, multiple bool, answer func(T)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	covered := u.covered(tag, multiple)
	for i := range covered {
		if p := &covered[i]; p.state == awaitsConfirm {
			answer(p.value)
			u.markTaken(p)
		}
	}
	u.tidy()
}

// TakeInOrder notes a confirm, which is an ack if stored is true. It then removes publishes from the front of the
// list until one has no confirm yet, and passes each value to answer, with the result of its own confirm.
//
// If answer returns false, its publish stays in the list, and holds up all later ones.
func (u *Unconfirmed[T]) TakeInOrder(tag uint64, multiple, stored bool, answer func(value T, stored bool) bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	result := nacked
	if stored {
		result = acked
	}
	covered := u.covered(tag, multiple)
	for i := range covered {
		if p := &covered[i]; p.state == awaitsConfirm {
			p.state = result
		}
	}
	for i := u.mu.oldest; i < len(u.mu.list); i++ {
		p := &u.mu.list[i]
		if p.state != acked && p.state != nacked {
			break
		}
		answered := answer(p.value, p.state == acked)
		if !answered {
			break
		}
		u.markTaken(p)
	}
	u.tidy()
}

// covered returns the entries that a confirm spans, in any state. REQUIRES: mu held.
func (u *Unconfirmed[T]) covered(tag uint64, multiple bool) []publish[T] {
	list := u.mu.list[u.mu.oldest:]
	start, found := slices.BinarySearchFunc(list, tag, func(p publish[T], tag uint64) int { return cmp.Compare(p.tag, tag) })
	end := start
	if found {
		end++
	}
	if multiple {
		start = 0
	}
	return list[start:end]
}

// markTaken also drops the value, which may refer to much memory. REQUIRES: mu held.
func (u *Unconfirmed[T]) markTaken(p *publish[T]) {
	*p = publish[T]{tag: p.tag, state: taken}
	u.mu.left--
}

// tidy removes the taken entries once they are half of the list, which costs O(1) for each on average. It removes
// them from the middle too. Otherwise the list would grow without a bound behind a publish to a stalled group.
//
// REQUIRES: mu held.
func (u *Unconfirmed[T]) tidy() {
	if 2*u.mu.left <= len(u.mu.list) {
		u.mu.list = slices.DeleteFunc(u.mu.list, func(p publish[T]) bool { return p.state == taken })
		u.mu.oldest = 0
	}
	for u.mu.oldest < len(u.mu.list) && u.mu.list[u.mu.oldest].state == taken {
		u.mu.oldest++
	}
	if u.mu.left == 0 && cap(u.mu.list) > maxIdleList {
		u.mu.list = nil
	}
}

// Len returns the number of publishes that have no answer yet.
func (u *Unconfirmed[T]) Len() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.mu.left
}

// LastTag returns the tag of the latest publish, or 0 before the first.
func (u *Unconfirmed[T]) LastTag() uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.mu.lastTag
}

// Contains reports whether a publish that has no answer yet matches. It costs O(Len).
func (u *Unconfirmed[T]) Contains(matches func(T) bool) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.ContainsFunc(u.mu.list, func(p publish[T]) bool { return p.state != taken && matches(p.value) })
}

// WithLock calls f under the list's lock. So a protocol needs no second lock for the state that its callbacks change.
func (u *Unconfirmed[T]) WithLock(f func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	f()
}
