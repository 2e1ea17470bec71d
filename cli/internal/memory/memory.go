// Package memory releases unused memory to the system, and keeps the program within the limit of
// its control group.
//
// Go collects garbage when the heap has grown by some factor since the last collection. A program
// that goes idle after a burst therefore keeps its garbage for minutes, and takes even longer to
// return most of its memory to the system. Follow samples allocations while the program is busy,
// and forces a collection once the program is quiet. Follow then sleeps until Go's next collection,
// or until the program says that it has freed memory.
//
//	governor.go  decides when to release memory
//	limit.go     derives Go's memory limit from the control group's limit
package memory

import (
	"context"
	"log/slog"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/machine"
	"github.com/mirrormq/mirrormq/internal/host/starvation"
)

// Follow releases memory after bursts of load and maintains Go's memory limit, until ctx ends. It
// affects the whole process, so libraries must not call it.
func Follow(ctx context.Context, logger *slog.Logger, freed *Freed) {
	followLimit(ctx, logger, machine.GroupLimit)
	var g governor
	starved := starvation.New()
	for {
		select {
		case <-collected():
		case <-freed.wake:
		case <-ctx.Done():
			return
		}
		for next := wait; next != sleep; {
			due := time.Now().Add(period)
			select {
			case <-time.After(period):
			case <-ctx.Done():
				return
			}
			g.freed(freed.bytes.Swap(0))
			if next = g.observe(read(), starved.Look(time.Now(), time.Since(due))); next == release {
				before := read().held
				free()
				after := read()
				g.released(after)
				logger.Debug("memory was released to the system", "held", after.held, "before", before)
				next = sleep
			}
		}
	}
}

// Freed counts the memory that the program has stopped using. Safe for concurrent use.
type Freed struct {
	bytes atomic.Uint64
	wake  chan struct{}
}

// NewFreed returns a counter for one call of Follow.
func NewFreed() *Freed { return &Freed{wake: make(chan struct{}, 1)} }

// Add never blocks.
func (f *Freed) Add(bytes uint64) {
	f.bytes.Add(bytes)
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// collected returns a channel that is closed after Go's next garbage collection. Go runs a
// collection at least every two minutes.
func collected() <-chan struct{} {
	done := make(chan struct{})
	garbage := new([]byte)
	runtime.AddCleanup(garbage, func(done chan struct{}) { close(done) }, done)
	return done
}

// free returns unused memory to the system. It collects garbage twice, because the contents of a
// sync.Pool survive one collection.
func free() {
	runtime.GC()
	debug.FreeOSMemory()
}

// usage is the program's memory use, in bytes.
type usage struct {
	allocated uint64 // total since the program started
	held      uint64 // obtained from the system and not yet released
}

func read() usage {
	samples := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	return usage{allocated: samples[0].Value.Uint64(), held: samples[1].Value.Uint64() - samples[2].Value.Uint64()}
}
