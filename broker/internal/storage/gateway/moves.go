package gateway

import (
	"sync"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Moves lets a broker's requests follow the queues that move to other groups. All Clients of the broker share it.
//
// The rest of the broker may go on using the Client that it has looked up before a move. Each request that names a
// queue passes through here, and takes one of three ways:
//
//	the queue                   the request
//	has not moved               goes to the Client's own group
//	is held                     waits, in one line with the queue's other requests from all Clients
//	is in another group by now  goes to the Client of that group
//
// For the queue's consumers and unacked messages, a move is like a change of the leader. Transfer passes them to the
// new group's Client, which reports them to its leader. So the steps of a move at each broker are:
//
//  1. Hold, and then Client.AwaitRequests. After that, nothing from this broker can reach the frozen queue.
//  2. Transfer, once the new group has the queue.
//  3. Release, once that group serves the queue. A cancelled move skips step 2.
//
// The zero value is ready for use. Safe from any goroutine, but only one may call Transfer, Release and Forget.
type Moves struct {
	byQueue sync.Map    // entry.QueueID to *move; a queue stays listed until it is deleted
	isUsed  atomic.Bool // spares the lookups while no queue has moved
}

// move is the state of one queue that is held, or was held once.
type move struct {
	queue entry.QueueID
	// home is the Client of the group that serves the queue, or nil while the queue is held. It changes under mu.
	home atomic.Pointer[Client]
	mu   struct {
		sync.Mutex
		holder  *Client // has the queue's consumers and unacked messages
		waiting []request
		heldIn  uint32 // the epoch of Config.Pause in which the hold began
	}
}

// request is a request that follows its queue. It repeats itself at the given Client. The argument "released" is the
// move whose line it has just left, or nil. That move may still count as held, but must not hold the request again.
type request func(to *Client, released *move)

func (ms *Moves) anyMoved() bool { return ms != nil && ms.isUsed.Load() }

func (ms *Moves) find(q entry.QueueID) *move {
	if !ms.anyMoved() {
		return nil
	}
	mv, _ := ms.byQueue.Load(q)
	found, _ := mv.(*move)
	return found
}

// Hold makes the further requests for a queue wait. The Client belongs to the group that has the queue.
func (ms *Moves) Hold(q entry.QueueID, at *Client) {
	created := &move{queue: q}
	created.mu.holder, created.mu.heldIn = at, at.Pause.Epoch()
	ms.isUsed.Store(true)
	stored, _ := ms.byQueue.LoadOrStore(q, created)
	mv := stored.(*move)
	mv.mu.Lock()
	defer mv.mu.Unlock()
	if mv.home.Swap(nil) != nil {
		mv.mu.heldIn = at.Pause.Epoch()
	}
}

// Transfer holds a queue, and passes its consumers and unacked messages to the Client of its new group. The Client
// "from" belongs to the group that has had the queue so far.
func (ms *Moves) Transfer(q entry.QueueID, from, to *Client) {
	ms.Hold(q, from)
	mv := ms.find(q)
	mv.mu.Lock()
	holder, heldIn := mv.mu.holder, mv.mu.heldIn
	mv.mu.holder = to
	mv.mu.Unlock()
	if holder != to {
		passOn(q, holder, to, heldIn)
	}
}

// Release ends a queue's hold, and sends the waiting requests to the group that serves the queue, in their order. It
// transfers the queue first, if this broker has missed that step.
func (ms *Moves) Release(q entry.QueueID, from, to *Client) {
	mv := ms.find(q)
	hasStayed := (mv == nil && from == to) || (mv != nil && mv.home.Load() == to)
	if hasStayed {
		return
	}
	ms.Transfer(q, from, to)
	ms.find(q).release()
	to.OnOwnership() // OwnershipOf has had no answers during the hold.
}

// Forget ends the hold of a deleted queue, and forgets the queue.
func (ms *Moves) Forget(q entry.QueueID) {
	if mv := ms.find(q); mv != nil {
		mv.release()
		ms.byQueue.Delete(q)
	}
}

// Stop ends all holds, so that the waiting requests fail. REQUIRES: the Clients are stopped.
func (ms *Moves) Stop() {
	for _, mv := range ms.byQueue.Range {
		mv.(*move).release()
	}
}

// release keeps the queue held until the line is empty, so that no new request overtakes a waiting one.
func (mv *move) release() {
	for {
		mv.mu.Lock()
		waiting, to := mv.mu.waiting, mv.mu.holder
		mv.mu.waiting = nil
		if len(waiting) == 0 {
			mv.home.Store(to)
		}
		mv.mu.Unlock()
		if len(waiting) == 0 {
			return
		}
		for _, repeat := range waiting {
			repeat(to, mv)
		}
	}
}

// follow passes a request to the queue's group, now or after the hold. REQUIRES: no Client's mu is held.
func (mv *move) follow(repeat request) {
	mv.mu.Lock()
	to := mv.home.Load()
	if to == nil {
		mv.mu.waiting = append(mv.mu.waiting, repeat)
	}
	mv.mu.Unlock()
	if to != nil {
		repeat(to, nil)
	}
}

// holder returns the Client that has the queue's consumers. It returns nil for a nil move.
func (mv *move) holder() *Client {
	if mv == nil {
		return nil
	}
	mv.mu.Lock()
	defer mv.mu.Unlock()
	return mv.mu.holder
}

func (mv *move) isHeld() bool { return mv.home.Load() == nil }

// detour returns the move that a request for a queue must follow from a Client, or nil if the request goes to that
// Client's own group.
//
// REQUIRES: at.mu is held until the request is recorded. AwaitRequests then misses no request from before a hold.
func (ms *Moves) detour(at *Client, q entry.QueueID, released *move) *move {
	mv := ms.find(q)
	if mv == nil || mv == released || mv.home.Load() == at {
		return nil
	}
	return mv
}

// firstHeld returns the first detour of the given queues that waits for the end of a hold, or nil.
func (ms *Moves) firstHeld(at *Client, queues []entry.QueueID, released *move) *move {
	for _, q := range queues {
		if mv := ms.detour(at, q, released); mv != nil && mv.isHeld() {
			return mv
		}
	}
	return nil
}

// IsElsewhere reports whether requests for a queue are held, or go to another group.
func (c *Client) IsElsewhere(q entry.QueueID) bool { return c.Moves.detour(c, q, nil) != nil }
