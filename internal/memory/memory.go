// Package memory has a program give memory back to the system once it needs less, and keep
// within the limit of its control group.
//
// Go collects garbage when the heap has grown by half, twice or more since the last time. A
// program that had much to do, and has nothing to do now, so keeps its garbage for minutes,
// and most of what it took of the system for longer. Follow looks while the program is busy,
// and collects once it is calm. While nothing happens it sleeps: Go's collector wakes it.
//
//	governor.go  when memory is given back
//	limit.go     Go's memory limit, from the control group's
package memory

import (
	"context"
	"log/slog"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/mirrormq/mirrormq/internal/processors"
)

// Follow gives memory back after a load, and sets Go's memory limit, until ctx ends. It sets
// what is of the whole process, and so is for a program's main part alone.
func Follow(ctx context.Context, logger *slog.Logger) {
	limit := limiter{logger: logger}
	var g governor
	starved := processors.NewStarvation()
	for {
		limit.follow(time.Now())
		select {
		case <-collected():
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
			limit.follow(time.Now())
			if next = g.look(read(), starved.Look(time.Now(), time.Since(due))); next == giveBack {
				before := read().held
				free()
				after := read()
				g.gaveBack(after)
				logger.Debug("memory is given back to the system", "held", after.held, "before", before)
				next = sleep
			}
		}
	}
}

// collected returns a channel that is closed after Go's next collection of garbage, which
// comes within two minutes.
func collected() <-chan struct{} {
	done := make(chan struct{})
	garbage := new([]byte)
	runtime.AddCleanup(garbage, func(done chan struct{}) { close(done) }, done)
	return done
}

// free collects twice, since pools keep what they have for one more collection.
func free() {
	runtime.GC()
	debug.FreeOSMemory()
}

// usage is what the program uses, in bytes.
type usage struct {
	allocated uint64 // since it began
	held      uint64 // of the system, by Go
}

func read() usage {
	samples := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	return usage{allocated: samples[0].Value.Uint64(), held: samples[1].Value.Uint64() - samples[2].Value.Uint64()}
}
