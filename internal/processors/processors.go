// Package processors has a program that has little to do run on one processor.
//
// A message passes through many goroutines, each of which wakes the next one.
// While there is an idle processor, Go's scheduler wakes a thread for each of
// these, which looks for work, finds that the first processor has done it, and
// sleeps again: a call of the kernel on either side, and a processor taken from
// whoever else has use for it. On one processor the next goroutine follows the
// last one on the same thread. Where messages come alone, that was a fifth of a
// confirm's time.
//
// A program on a busy machine uses little CPU time too, but must keep all processors: with one, all
// its goroutines stand still whenever the kernel makes that one thread wait. The run-queue delay
// tells the two cases apart. Only Linux reports it, so other systems keep all processors.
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
	// period is how often the load is looked at.
	period = 50 * time.Millisecond
	// much is the part of one processor that is taken for too much for it, and
	// little what one can do as well.
	much, little = 0.75, 0.6
	// calm is for how many periods the load is little before one is to do.
	calm = 10
	// idle is the part of one processor below which nothing happens, and idlePeriod how often
	// the load is looked at then.
	idle       = 0.05
	idlePeriod = 5 * period
)

// kept is how many processors there are while Follow has Go use one, else 0. It is
// held while that changes.
var kept struct {
	sync.Mutex
	processors int
}

// Count is how many processors Go uses when there is much to do: what is made for
// a number of them goes by it, not by GOMAXPROCS, which may be one for a moment.
func Count() int {
	kept.Lock()
	defer kept.Unlock()
	if kept.processors > 0 {
		return kept.processors
	}
	return runtime.GOMAXPROCS(0)
}

// use has Go use one processor, or all.
func use(one bool) {
	kept.Lock()
	defer kept.Unlock()
	if one {
		kept.processors = runtime.GOMAXPROCS(1)
		return
	}
	runtime.SetDefaultGOMAXPROCS()
	kept.processors = 0
}

// Follow lets Go use one processor while the load is little, and all that it
// would use otherwise else, until ctx ends. It does nothing where GOMAXPROCS
// says how many are to be used, where there is but one, or where the system
// does not tell a process's CPU time and run-queue delay. It changes the whole
// process, so only a program's main part may call it.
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
		if g.look(total-used, elapsed, starved.Look(now, elapsed-next)); g.one != was {
			use(g.one)
			logger.Debug("processors follow the load", "processors", runtime.GOMAXPROCS(0))
		}
		next = period
		if g.one && float64(total-used) < idle*float64(elapsed) {
			next = idlePeriod
		}
		ticker.Next(next)
		used, looked = total, now
	}
}

// governor decides. Its zero value is for a program that has just begun, on all
// processors.
type governor struct {
	one   bool
	calms int // looks in a row at little load
}

// look takes what CPU time was used since the last look, which was so long ago.
func (g *governor) look(used, elapsed time.Duration, starved bool) {
	load := float64(used) / float64(max(elapsed, 1))
	switch {
	case starved, g.one && load >= much:
		g.one, g.calms = false, 0
	case load >= little:
		g.calms = 0
	default:
		if g.calms++; g.calms >= calm {
			g.one = true
		}
	}
}
