package world

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	// busyStep is the length of a turn while messages are in flight, and so the least latency.
	busyStep = 500 * time.Microsecond
	// idleStep is the longest turn. Turns grow to it while nothing is in flight.
	idleStep = 4 * time.Millisecond
	// hungSeconds is how long a turn may take in real time. Beside a compiler, the gate leaves a run
	// only a fiftieth of a core.
	hungSeconds = 90
)

// OutsideHost is the host of the process that Run starts.
const OutsideHost = "127.0.2.1"

// World is a set of processes and the network between them. Any bubble may call its methods.
type World struct {
	t       *testing.T
	now     atomic.Int64
	outside *Process

	// A bubble can't start a bubble, so a goroutine of Run does that. Run makes these channels before
	// any bubble exists.
	starts  chan *Process
	started chan struct{}

	mu        sync.Mutex // guards the fields below, and the shared fields of all processes and lanes
	random    *rand.Rand
	processes []*Process // those that still get turns
	busy      []*Lane    // the lanes with messages in flight
	cuts      map[[2]string]bool
	distances map[[2]string]time.Duration // see SetDistance
	sickLinks map[[2]string]SickLink      // see SpoilLink
	shares    map[string]time.Duration    // by host: see Starve
	noStalls  bool                        // see EndStalls
	bandwidth int                         // see SetBandwidth
	listeners map[string]*listener
	ports     int
}

// Run calls play in a new world, as the process of OutsideHost. When play returns, Run kills all other
// processes, and waits for their ends.
func Run(t *testing.T, seed uint64, play func(w *World)) {
	w := &World{
		t: t, starts: make(chan *Process), started: make(chan struct{}),
		random: rand.New(rand.NewPCG(seed, 1)), cuts: map[[2]string]bool{}, listeners: map[string]*listener{},
	}
	var background sync.WaitGroup
	over := make(chan struct{})
	background.Go(func() { w.startBubbles(&background, over) })
	background.Go(func() { w.watch(seed, over) })
	defer background.Wait()
	defer close(over)

	synctest.Test(t, func(*testing.T) {
		w.outside = w.newProcess(OutsideHost, func(*Process) { play(w) })
		w.outside.begin()
		for step := busyStep; !w.outside.Ended(); step = w.nextStep(step) {
			w.advance(step)
		}
		for _, p := range w.living() {
			p.Kill()
		}
		w.advance(busyStep)
		w.outside.finish()
	})
}

// Outside returns the process in which Run has called its function.
func (w *World) Outside() *Process { return w.outside }

// Now returns the time since the world began. No pause stops this clock.
func (w *World) Now() time.Duration { return time.Duration(w.now.Load()) }

// Start runs main as a new process of a host. The process's clock begins at the world's time.
// The process ends when main returns, and main must return when Process.Context ends.
func (w *World) Start(host string, main func(*Process)) *Process {
	p := w.newProcess(host, main)
	w.starts <- p
	<-w.started
	w.mu.Lock()
	defer w.mu.Unlock()
	w.processes = append(w.processes, p)
	return p
}

// startBubbles gives each new process its bubble.
func (w *World) startBubbles(bubbles *sync.WaitGroup, over <-chan struct{}) {
	for {
		select {
		case p := <-w.starts:
			p.turns = make(chan turn)
			p.played = make(chan struct{})
			bubbles.Go(func() { synctest.Test(w.t, func(*testing.T) { p.takeTurns() }) })
			w.started <- struct{}{}
		case <-over:
			return
		}
	}
}

// watch panics if the world's time stands.
func (w *World) watch(seed uint64, over <-chan struct{}) {
	seconds := time.NewTicker(time.Second)
	defer seconds.Stop()
	last, stood := w.Now(), 0
	for stood < hungSeconds {
		select {
		case <-over:
			return
		case <-seconds.C:
		}
		stood++
		if now := w.Now(); now != last {
			last, stood = now, 0
		}
	}
	debug.SetTraceback("all")
	panic(fmt.Sprintf("seed %d: the time stands at %v: a goroutine spins, or waits for a sync.Mutex whose holder waits", seed, last))
}

// advance gives each process one turn, unless it is paused.
func (w *World) advance(step time.Duration) {
	w.now.Add(int64(step))
	w.outside.play(turn{arrived: w.arrivals(w.outside), step: step})
	for _, p := range w.living() {
		if p.Paused() {
			continue
		}
		if p.isThrottled() {
			p.missed += step
			continue
		}
		last := p.Ended()
		p.turns <- turn{missed: p.missed, arrived: w.arrivals(p), step: step, last: last}
		<-p.played
		p.missed = 0
		if last {
			w.forget(p)
		}
	}
}

func (w *World) nextStep(last time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.ContainsFunc(w.busy, (*Lane).isUrgent) {
		return busyStep
	}
	return min(2*last, idleStep)
}

func (w *World) living() []*Process {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.processes)
}

func (w *World) forget(p *Process) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.processes = slices.DeleteFunc(w.processes, func(other *Process) bool { return other == p })
	maps.DeleteFunc(w.listeners, func(_ string, l *listener) bool { return l.process == p })
}

// Cut stalls all lanes between two hosts, in both directions, until Heal. Nothing is lost, as with TCP.
func (w *World) Cut(a, b string) {
	w.CutOneWay(a, b)
	w.CutOneWay(b, a)
}

// CutOneWay stalls the lanes from one host to another, until Heal. No new connection can be made between them.
func (w *World) CutOneWay(from, to string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cuts[[2]string{from, to}] = true
}

// Heal ends the cuts between two hosts, in both directions.
func (w *World) Heal(a, b string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.cuts, [2]string{a, b})
	delete(w.cuts, [2]string{b, a})
}

// IsCut reports whether the lanes from a to b are stalled.
func (w *World) IsCut(a, b string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cuts[[2]string{a, b}]
}

// runs reports whether a host has a process. REQUIRES: w.mu is held.
func (w *World) runs(host string) bool {
	return slices.ContainsFunc(w.processes, func(p *Process) bool { return p.host == host && !p.ended })
}
