package routing

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/freshness"
	"github.com/mirrormq/mirrormq/internal/base"
)

// Input counts the bytes that a client has sent.
type Input interface {
	// Traffic returns the bytes that the broker has read and written so far. It is cheap, but omits the input that
	// waits in the socket.
	Traffic() (received, sent uint64)
	// Arrivals returns how many bytes have reached this host, and how many of them the broker has read. It costs two
	// system calls. Bytes that arrive between them count as read, which at worst causes a needless refresh. Both
	// numbers are 0 if the operating system doesn't report them.
	Arrivals() (arrived, read uint64)
}

// refresh holds a connection's latest refresh of the topology, or its latest proof.
//
// A refresh for each publish would be slow. But one refresh is valid for all publishes that had reached this host
// before the refresh began: it covers them. So the struct records how much of the client's input is covered, and
// only later input needs a new refresh. The connection's reader owns the struct.
type refresh struct {
	done    <-chan struct{} // closed when it has succeeded
	input   uint64          // the received bytes that it is known to cover, as Input.Traffic counts them
	arrived uint64          // the bytes that had arrived before it began, as Input.Arrivals counts them

	proof     *freshness.Proof // nil for a refresh
	wentAhead bool             // a publish was submitted without waiting for the proof

	// If each publish of a backlog had its own timeout, the timeouts would add up. So all waits count from the
	// beginning of the oldest unfinished refresh.
	oldest <-chan struct{} // the field done of that refresh
	since  time.Time       // when that refresh began
}

// missesInput reports whether the reader may have input that arrived after r began. r doesn't cover such input, because the
// client may have heard of a newer binding before it sent the input. The caller must then begin another refresh, and call renew.
func (r *refresh) missesInput(peer Input) bool {
	input, _ := peer.Traffic()
	if input == r.input && input != 0 { // Nothing new was read. An in-process client always reports 0.
		return false
	}
	r.input = input
	if r.wentAhead {
		return true // Publishes that go ahead don't wait for a proof, so a new one is cheaper than calling Arrivals.
	}
	arrived, read := peer.Arrivals()
	if read > 0 && read <= r.arrived { // The new input was already waiting in the socket.
		return false
	}
	r.arrived = arrived
	return true
}

// renew records that another refresh has begun.
func (r *refresh) renew(done <-chan struct{}) {
	r.done, r.wentAhead = done, false
	if r.oldest == nil || base.IsClosed(r.oldest) {
		r.oldest, r.since = done, time.Now()
	}
}
