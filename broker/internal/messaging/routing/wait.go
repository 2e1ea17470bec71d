package routing

import (
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// shortPatience is how long a publish waits for the topology if its connection closes, or its broker is partitioned.
// It is not 0, because a broker that wakes from a pause counts as partitioned for a moment.
const shortPatience = time.Second

// Closing tells whether a connection closes, which shortens its waits. Safe from any goroutine.
type Closing interface {
	IsClosing() bool
	// NextClosing returns a channel that is closed when IsClosing may have become true.
	NextClosing() <-chan struct{}
}

// Wait holds one wait for a refresh or a proof, the two ways to learn that this broker's topology is current. It also
// holds the wait's time limit. Unlike a closure, it costs no allocation.
type Wait struct {
	of                *Verifier
	done              <-chan struct{}
	since             time.Time // the time limit counts from here
	evenIfPartitioned bool      // a network partition doesn't shorten the wait
}

// Run blocks until the refresh or the proof is done, or until the time is over. Safe from any goroutine.
func (w Wait) Run() {
	for !base.IsClosed(w.done) {
		changed, closing := w.of.Router.Broker.Cluster.NextChange(), w.of.Closing.NextClosing()
		left := w.timeLeft()
		if left <= 0 {
			return
		}
		w.sleep(left, changed, closing)
	}
}

// timeLeft returns how long Run may sleep before it decides again.
//
// Every wait may last for shortPatience, and nearly all end sooner. Only after that time does timeLeft look at the
// connection and the cluster, which costs locks. If both are healthy, the wait goes on until the publish timeout.
func (w Wait) timeLeft() time.Duration {
	broker := w.of.Router.Broker
	patience, waited := broker.PublishTimeout, time.Since(w.since)
	if patience <= 0 {
		patience = math.MaxInt64
	}
	if waited < shortPatience || w.of.Closing.IsClosing() || (!w.evenIfPartitioned && broker.IsPartitioned()) {
		patience = min(patience, shortPatience)
	}
	return patience - waited
}

// sleep returns when the refresh is done, the time is over, or one of the channels is closed.
func (w Wait) sleep(most time.Duration, changed, closing <-chan struct{}) {
	timer := time.NewTimer(most)
	defer timer.Stop()
	select {
	case <-w.done:
	case <-timer.C:
	case <-changed:
	case <-closing:
	}
}
