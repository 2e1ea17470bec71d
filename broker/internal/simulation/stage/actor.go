package stage

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// Actor is one simulated program. All its goroutines may use it.
type Actor struct {
	*Stage
	Name string

	progressed, returned atomic.Bool
	cutWrites            atomic.Int64

	dice   sync.Mutex
	random *rand.Rand
}

// Working reports whether the actor should go on publishing and reconnecting.
func (a *Actor) Working() bool { return a.Phase() < Ending && a.ctx.Err() == nil }

// Progress records that a broker has served the actor: with a promise, or with a delivery.
func (a *Actor) Progress() {
	if a.Phase() >= Calm {
		a.progressed.Store(true)
	}
}

// IntN returns a random number from 0 to n-1.
func (a *Actor) IntN(n int) int {
	a.dice.Lock()
	defer a.dice.Unlock()
	return a.random.IntN(n)
}

// Chance returns true once in n calls.
func (a *Actor) Chance(n int) bool { return a.IntN(n) == 0 }

// Misbehaves is like Chance, but only in the phase Stormy.
func (a *Actor) Misbehaves(n int) bool { return a.Phase() == Stormy && a.Chance(n) }

// CutWrites returns how often one of the actor's sockets has hung up in the middle of a write.
func (a *Actor) CutWrites() int64 { return a.cutWrites.Load() }

// Between returns a random duration from low to high.
func (a *Actor) Between(low, high time.Duration) time.Duration {
	return low + time.Duration(a.IntN(int((high-low)/time.Microsecond)+1))*time.Microsecond
}

// Pick returns a random element.
func Pick[T any](a *Actor, from []T) T { return from[a.IntN(len(from))] }

// BodySize returns the size for a message. Some bodies exceed a frame, and a socket's window.
func (a *Actor) BodySize() int {
	switch {
	case a.Chance(300):
		return a.IntN(200 << 10)
	case a.Chance(20):
		return a.IntN(10 << 10)
	default:
		return a.IntN(200)
	}
}

// Rest waits from low to high, or until the run is over.
func (a *Actor) Rest(low, high time.Duration) {
	select {
	case <-time.After(a.Between(low, high)):
	case <-a.ctx.Done():
	}
}

// Tell adds a line to the history.
func (a *Actor) Tell(format string, args ...any) {
	a.History.Tell("%s %s", a.Name, fmt.Sprintf(format, args...))
}

// Failf fails the run, because a broker has broken its protocol or the manual. It returns.
func (a *Actor) Failf(format string, args ...any) {
	if a.ctx.Err() == nil {
		a.History.Fail(a.Name, a.Name+": "+fmt.Sprintf(format, args...))
	}
}
