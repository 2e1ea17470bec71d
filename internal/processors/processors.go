// Package processors limits a lightly loaded program to one processor.
//
// A message passes through many goroutines, each of which wakes the next. While a processor is
// idle, Go's scheduler wakes a thread at each handoff. That thread finds the work already done and
// sleeps again. This costs both threads a system call, and takes CPU time from other programs. With
// one processor, the goroutines run one after another on the same thread. For messages that arrive
// one at a time, the wake-ups were a fifth of the confirm latency.
//
// Low CPU use can mean that the program is idle, or that a busy machine gives it little CPU time. In
// the second case the program must keep all processors: with one processor, all its goroutines stall
// whenever the kernel makes that one thread wait. The run-queue delay (the time that threads wait for
// a CPU) distinguishes the two cases. Only Linux reports this delay, so on other systems the program
// keeps all processors.
package processors

import (
	"context"
	"log/slog"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/pulse"
)

const (
	// period is the interval at which the load is sampled.
	period = 50 * time.Millisecond
	// Load is measured as a fraction of one processor. At highLoad or above, the program needs all
	// processors. Below lowLoad, one is enough.
	highLoad, lowLoad = 0.75, 0.6
	// quietPeriods is the number of consecutive periods of low load before switching to one processor.
	quietPeriods = 10
	// Below the following load, the program counts as idle and the sampling interval is idlePeriod.
	idle       = 0.05
	idlePeriod = 5 * period
)

// fullCount holds the full number of processors while Follow limits Go to one, and 0 otherwise. Its
// mutex is held while GOMAXPROCS changes.
var fullCount struct {
	sync.Mutex
	processors int
}

// Count returns how many processors Go uses under load. Size per-processor resources by Count,
// because GOMAXPROCS may temporarily be 1.
func Count() int {
	fullCount.Lock()
	defer fullCount.Unlock()
	if fullCount.processors > 0 {
		return fullCount.processors
	}
	return runtime.GOMAXPROCS(0)
}

// use(true) switches Go to one processor, and use(false) to all processors.
func use(one bool) {
	fullCount.Lock()
	defer fullCount.Unlock()
	if one {
		fullCount.processors = runtime.GOMAXPROCS(1)
		return
	}
	runtime.SetDefaultGOMAXPROCS()
	fullCount.processors = 0
}

// Follow runs until ctx ends. It limits Go to one processor while the load is low, and restores the
// default when the load is high or the process is starved. It does nothing if GOMAXPROCS is set, if
// there is only one processor, or if the system does not report CPU time and run-queue delay. It
// affects the whole process, so libraries must not call it.
func Follow(ctx context.Context, logger *slog.Logger) {
	used, ok := cpuTime()
	starved := NewStarvation()
	if !ok || !starved.sample(time.Now()) || os.Getenv("GOMAXPROCS") != "" || runtime.GOMAXPROCS(0) == 1 {
		return
	}
	ticker := pulse.New(period)
	defer ticker.Stop()
	defer use(false)
	var g governor
	for looked, next := time.Now(), period; ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		now := time.Now()
		total, _ := cpuTime()
		was, elapsed := g.one, now.Sub(looked)
		if g.observe(total-used, elapsed, starved.Look(now, elapsed-next)); g.one != was {
			use(g.one)
			logger.Debug("changed the number of processors to match the load", "processors", runtime.GOMAXPROCS(0))
		}
		next = period
		if g.one && float64(total-used) < idle*float64(elapsed) {
			next = idlePeriod
		}
		ticker.Next(next)
		used, looked = total, now
	}
}

// governor decides whether to use one processor. The zero value starts with all processors.
type governor struct {
	one   bool
	quiet int // consecutive samples with low load
}

// observe processes one sample: the CPU time used and the wall time elapsed since the previous sample.
func (g *governor) observe(used, elapsed time.Duration, starved bool) {
	load := float64(used) / float64(max(elapsed, 1))
	switch {
	case starved, g.one && load >= highLoad:
		g.one, g.quiet = false, 0
	case load >= lowLoad:
		g.quiet = 0
	default:
		if g.quiet++; g.quiet >= quietPeriods {
			g.one = true
		}
	}
}
